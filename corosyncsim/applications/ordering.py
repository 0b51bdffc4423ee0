"""Makes the order of a set of tasks or futures follow the seed instead of their addresses.

A ``TaskGroup`` cancels in that order, and ``asyncio.wait`` and ``as_completed`` use it too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch


def _seeded_hash(future: asyncio.Future[Any]) -> int:
    if (known := getattr(future, "_seeded_hash", None)) is None:
        loop: Any = future.get_loop()
        if not hasattr(loop, "next_hash"):  # It belongs to a real loop in another thread.
            return object.__hash__(future)
        kind = future.get_coro() if isinstance(future, asyncio.Task) else type(future)
        known = future._seeded_hash = loop.next_hash(getattr(kind, "__qualname__", ""))  # type: ignore[attr-defined]
    return int(known)


class Task(asyncio.Task[Any]):
    """A task with a seeded hash."""

    __hash__ = _seeded_hash


class Future(asyncio.Future[Any]):
    """A future with a seeded hash."""

    __hash__ = _seeded_hash


@contextmanager
def seeded_hashes() -> Iterator[None]:
    """Extend this to the futures that the loop does not create, such as those of ``gather`` and of a replica's ``submit``."""
    with ExitStack() as stack:
        for kind in asyncio.Future.__subclasses__():
            if kind is not asyncio.Task and kind.__dictoffset__ and kind.__hash__ is object.__hash__:
                stack.enter_context(patch.object(kind, "__hash__", _seeded_hash))
        yield
