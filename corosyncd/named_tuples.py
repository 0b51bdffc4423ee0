"""Fast construction of named tuples. Their generated constructor is interpreted even in a compiled build."""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import MethodType
from typing import Any, TypeVar

Named = TypeVar("Named", bound=tuple[Any, ...])


def maker(kind: type[Named]) -> Callable[[tuple[Any, ...]], Named]:
    """Return ``kind._make``, which checks the number of fields; in a compiled build, a faster equivalent that does not."""
    if "corosyncd__mypyc" in sys.modules:  # The library that every compiled module loads first (group_name in setup.py).
        return MethodType(tuple.__new__, kind)
    make: Callable[[tuple[Any, ...]], Named] = kind._make  # type: ignore[attr-defined]
    return make
