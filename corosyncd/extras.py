"""Report missing optional dependencies. An installation without extras supports only the client libraries."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager


def how_to_install(extra: str) -> str:
    """Return the instructions for installing an extra. They name the source tree, as corosyncd is not on a package index."""
    return f"run pip install '.[{extra}]' in corosyncd's source directory"


@contextmanager
def needs(extra: str) -> Iterator[None]:
    """Exit with installation instructions if the block imports a missing package, which ``extra`` provides."""
    try:
        yield
    except ModuleNotFoundError as error:
        sys.exit(f"the Python package {error.name} is not installed; {how_to_install(extra)}")
