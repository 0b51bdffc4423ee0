"""A ``dataclass`` decorator whose classes are quicker to create, for modules that are imported at every start.

The standard decorator compiles source text for each method of each class. This one lets it do so only for ``__init__`` and for
freezing, and builds the other methods from closures. Compiled modules need the standard decorator, which mypyc recognises.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from operator import attrgetter
from reprlib import recursive_repr
from typing import Any, TypeVar, dataclass_transform

T = TypeVar("T")


@dataclass_transform(field_specifiers=(dataclasses.field,))
def dataclass(*, frozen: bool = False, slots: bool = False, eq: bool = True) -> Callable[[type[T]], type[T]]:
    """Like ``dataclasses.dataclass``, for a class that does not define ``__repr__``, ``__eq__`` or ``__hash__``."""

    def decorate(declared: type[T]) -> type[T]:
        if own := vars(declared).keys() & {"__repr__", "__eq__", "__hash__"}:
            raise TypeError(f"{declared.__name__} defines {min(own)}; use dataclasses.dataclass")
        kind: Any = dataclasses.dataclass(frozen=frozen, slots=slots, eq=False, repr=False)(declared)
        fields = dataclasses.fields(kind)
        kind.__repr__ = _repr([each.name for each in fields if each.repr])
        if eq:
            kind.__eq__ = _eq(_values([each.name for each in fields if each.compare]))
            hashed = [each.name for each in fields if (each.compare if each.hash is None else each.hash)]
            kind.__hash__ = _hash(_values(hashed)) if frozen else None
        result: type[T] = kind
        return result

    return decorate


def _values(names: Sequence[str]) -> Callable[[Any], tuple[Any, ...]]:
    if len(names) > 1:  # With fewer names, attrgetter does not return a tuple.
        return attrgetter(*names)
    return lambda instance: tuple(getattr(instance, name) for name in names)


def _repr(names: Sequence[str]) -> Callable[[Any], str]:
    @recursive_repr()
    def show(self: Any) -> str:
        return f"{type(self).__qualname__}({', '.join(f'{name}={getattr(self, name)!r}' for name in names)})"

    return show


def _eq(values: Callable[[Any], tuple[Any, ...]]) -> Callable[[Any, Any], Any]:
    return lambda self, other: values(self) == values(other) if type(other) is type(self) else NotImplemented


def _hash(values: Callable[[Any], tuple[Any, ...]]) -> Callable[[Any], int]:
    return lambda self: hash(values(self))
