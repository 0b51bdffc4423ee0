"""Report missing optional dependencies. An installation without extras supports only the client libraries."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

_PACKAGES = {
    "ctl": "pyyaml rich shtab",
    "compression": "lz4" if sys.version_info >= (3, 14) else "lz4 zstandard",
}
"""The extras that a user of the plain wheel may need, who has no source tree."""


def how_to_install(extra: str) -> str:
    """Return the instructions for installing an extra. They do not name corosyncd, which is not on a package index."""
    if extra in _PACKAGES:
        return f"run pip install {_PACKAGES[extra]}"
    return f"run pip install '.[{extra}]' in corosyncd's source directory"


@contextmanager
def needs(extra: str) -> Iterator[None]:
    """Exit with installation instructions if the block imports a missing package, which ``extra`` provides."""
    try:
        yield
    except ModuleNotFoundError as error:
        sys.exit(f"the Python package {error.name} is not installed; {how_to_install(extra)}")


@contextmanager
def advises(extra: str) -> Iterator[None]:
    """Like ``needs``, for a library, which must not exit: add the instructions to the exception."""
    try:
        yield
    except ModuleNotFoundError as error:
        error.add_note(f"To install it, {how_to_install(extra)}.")
        raise
