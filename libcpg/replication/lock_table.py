"""The replicated part of the locks: a queue per name, and the last fencing token."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

Owner = tuple[int, int]
"""A replica's node id and incarnation."""

TOKEN_BITS: Final = 40
"""A token is at least ``epoch << TOKEN_BITS``, so tokens keep increasing if the state is lost but the epoch survives."""
EXACT_LIMIT: Final = 1 << 53
"""Tokens up to this are exact as doubles."""


class LockTable:
    """The queue of requests for each lock. The first request in a queue holds the lock, or may claim it."""

    def __init__(self) -> None:
        self.token = 0
        self.requests: dict[Owner, dict[int, str]] = {}
        """Each owner's lock names by request number."""
        self._queues: dict[str, dict[tuple[Owner, int], None]] = {}
        self.on_change: Callable[[Owner, int], object] = lambda owner, number: None
        """Called with each request that enters or leaves a queue, or becomes its first."""

    def acquire(self, name: str, owner: Owner, number: int, epoch: int) -> int:
        """Queue a request unless it is already queued. Return a new token if it is first in the queue, and otherwise 0."""
        self.requests.setdefault(owner, {})[number] = name
        self._queues.setdefault(name, {})[owner, number] = None
        self.on_change(owner, number)
        if not self.is_first(name, owner, number):
            return 0
        self.token = max(self.token + 1, epoch << TOKEN_BITS)
        return self.token

    def try_acquire(self, name: str, owner: Owner, number: int, epoch: int) -> int:
        """Like ``acquire``, but never queue behind another request."""
        return self.acquire(name, owner, number, epoch) if name not in self._queues or self.is_first(name, owner, number) else 0

    def holds(self, owner: Owner, number: int) -> bool:
        name = self.requests.get(owner, {}).get(number)
        return name is not None and self.is_first(name, owner, number)

    def release(self, owner: Owner, number: int) -> None:
        if (name := self.requests.get(owner, {}).pop(number, None)) is None:
            return
        del self._queues[name][owner, number]
        self.on_change(owner, number)
        if self._queues[name]:
            self.on_change(*next(iter(self._queues[name])))
        else:
            del self._queues[name]
        if not self.requests[owner]:
            del self.requests[owner]

    def is_first(self, name: str, owner: Owner, number: int) -> bool:
        return next(iter(self._queues.get(name, ())), None) == (owner, number)

    def as_json(self) -> list[Any]:
        return [self.token, [[name, *owner, number] for name, queue in self._queues.items() for owner, number in queue]]

    @classmethod
    def from_json(cls, data: list[Any]) -> LockTable:
        table = cls()
        for name, node, incarnation, number in data[1]:
            table.acquire(name, (node, incarnation), number, 0)
        table.token = data[0]
        return table
