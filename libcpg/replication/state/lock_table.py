"""The replicated part of the locks: a queue per name, the length of each lease, and the fencing tokens.

The length of a lease is stored as part of a request's number, which every version since the first keeps in its log and snapshots.
A length of 0 stands for the owner's default, which can change while a lock is held. The owner records that as a request of its
own for the reserved name DEFAULT_LEASE, before it asks for any lock.
Stored locks of version 1.3.0 have no such record.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from libcpg.replication.values import Holder

Owner = tuple[int, int]
"""A replica's node id and incarnation."""

TOKEN_BITS: Final = 40
"""A token is at least ``epoch << TOKEN_BITS``, so tokens keep increasing if the state is lost but the epoch survives."""
EXACT_LIMIT: Final = 1 << 53
"""Tokens up to this are exact as doubles."""
DEFAULT_LEASE: Final = "\0default lease"
LEASE_LIMIT_SECONDS: Final = 30 * 86400.0
"""The longest lease. Its milliseconds fit into 32 bits."""
_SERIALS: Final = 1 << 32


@lru_cache
def shared_owner(node: int, incarnation: int) -> Owner:
    """Return an Owner that its keys can share, to save memory."""
    return node, incarnation


def request_number(serial: int, lease: float | None) -> int:
    """Return the number of a request with a lease of this many seconds, or with the default."""
    return math.ceil((lease or 0) * 1000) * _SERIALS + serial % _SERIALS


def lease_of(number: int) -> float:
    return number // _SERIALS / 1000


class LockTable:
    """The queue of requests for each lock. The first request in a queue holds the lock, or may claim it."""

    def __init__(self) -> None:
        self.token = 0
        self.requests: dict[Owner, dict[int, str]] = {}
        """Each owner's lock names by request number."""
        self._queues: dict[str, dict[tuple[Owner, int], None]] = {}
        self.tokens: dict[str, int | None] = {}
        """The token of each lock that has been claimed."""
        self.on_change: Callable[[Owner, int], object] = lambda owner, number: None
        """Called with each request that enters or leaves a queue, or becomes its first."""

    def acquire(self, name: str, owner: Owner, number: int, epoch: int) -> int:
        """Queue a request unless it is already queued. Return a new token if it is first in the queue, and otherwise 0."""
        self.requests.setdefault(owner, {})[number] = name
        self._queues.setdefault(name, {})[owner, number] = None
        self.on_change(owner, number)
        if not self.is_first(name, owner, number):
            return 0
        self.token = self.tokens[name] = max(self.token + 1, epoch << TOKEN_BITS)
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
        if self.is_first(name, owner, number):
            self.tokens.pop(name, None)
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

    def holder(self, name: str) -> Holder | None:
        if name not in self.tokens:
            return None
        (node, _), _ = next(iter(self._queues[name]))
        return Holder(node, self.tokens[name])

    def lock_requests(self, owner: Owner) -> list[int]:
        """Return the numbers of an owner's requests, without its records."""
        return [number for number, name in self.requests.get(owner, {}).items() if name != DEFAULT_LEASE]

    def leases(self, owner: Owner) -> dict[int, float]:
        """Return the lease in seconds of each of an owner's requests and records, or nothing if it has no record."""
        names = self.requests.get(owner, {})
        default = max((lease_of(number) for number, name in names.items() if name == DEFAULT_LEASE), default=0.0)
        return {number: lease_of(number) or default for number in names} if default else {}

    def longest_lease(self, node: int) -> float:
        """Return the longest recorded lease of the locks that a node holds or awaits, or 0."""
        owners = [(owner, self.leases(owner)) for owner in self.requests if owner[0] == node]
        return max((leases[number] for owner, leases in owners if leases for number in self.lock_requests(owner)), default=0.0)

    def as_json(self) -> list[Any]:
        return [self.token, [[name, *owner, number] for name, queue in self._queues.items() for owner, number in queue]]

    @classmethod
    def from_json(cls, data: list[Any], tokens: dict[str, int | None] | None) -> LockTable:
        """Snapshots up to 1.3.0 have no ``tokens``, so the first request of each queue counts as its holder."""
        table = cls()
        for name, node, incarnation, number in data[1]:
            table.acquire(name, (node, incarnation), number, 0)
        table.token, table.tokens = data[0], dict.fromkeys(table._queues) if tokens is None else tokens
        return table
