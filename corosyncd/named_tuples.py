"""Named tuples for the hot path. Their own constructor is Python code, which even a compiled build has to interpret."""

from __future__ import annotations

from collections.abc import Callable
from types import MethodType
from typing import Any, TypeVar

Named = TypeVar("Named", bound=tuple[Any, ...])


def maker(kind: type[Named]) -> Callable[[tuple[Any, ...]], Named]:
    """What makes a ``kind`` of a tuple of all its fields, as ``kind._make`` does. It does not count them."""
    return MethodType(tuple.__new__, kind)
