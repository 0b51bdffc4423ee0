"""The package's extras: a plain installation has the client libraries only, and lacks what some commands need."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def needs(extra: str) -> Iterator[None]:
    """What loads the modules of an extra. Where one is missing, the process ends with a line that says how to install it."""
    try:
        yield
    except ModuleNotFoundError as error:
        how = f"pip install 'corosyncd[{extra}]', or '.[{extra}]' in a checkout"
        sys.exit(f"the Python package {error.name} is not installed; install it with: {how}")
