"""Reproduces an object's state by repeating its history, since compiled objects cannot be copied or unpickled."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from operator import methodcaller
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class Recording(Generic[T]):
    """Stands in for a deterministic object, and records the calls of its methods. Arguments must not be modified later."""

    def __init__(self, create: Callable[[], T]) -> None:
        vars(self).update(_create=create, _subject=create(), _calls=[])

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._subject, name)
        return partial(self._call, name) if callable(value) else value

    def __setattr__(self, name: str, value: object) -> None:
        """Assignments are not recorded."""
        setattr(self._subject, name, value)

    def _call(self, name: str, *arguments: object) -> Any:
        call = methodcaller(name, *arguments)
        self._calls.append(call)
        return call(self._subject)

    def snapshot(self) -> Callable[[], T]:
        """Return a function that creates an object, and makes the calls recorded so far."""
        calls = tuple(self._calls)

        def replay() -> T:
            subject: T = self._create()
            for call in calls:
                call(subject)
            return subject

        return replay
