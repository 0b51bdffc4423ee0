"""The holder's side of ``leases``: until when this replica's locks are valid."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from libcpg.replication.wire import LEASE_VALUES

REQUESTS_LIMIT: Final = 1024
"""The number of requests that are remembered. The echo of an earlier one extends nothing."""


class Term(NamedTuple):
    """What the locks may rely on. It is replaced as a whole, so any thread may read it."""

    renewed_at: float
    """When this replica sent the latest request that a majority has echoed."""
    ends_at: float
    """When the limits of the echoed requests run out. They are infinite unless a replica of 1.3.0 is in the group."""
    default: float
    """The lease of a lock without a ``grace``, in seconds."""

    def valid_until(self, grace: float | None) -> float:
        return min(self.renewed_at + (grace or self.default), self.ends_at)


class _Sent(NamedTuple):
    at: float
    limit: float


class Lease:
    """This replica's requests, and their echoes.

    Bad news shortens the ``term`` immediately, but only ``extend`` lengthens it. So a caller that checks its locks before each
    ``extend`` notices every gap, even one that a later echo has covered.
    """

    def __init__(self, incarnation: int, needed: int) -> None:
        """``needed`` is the number of other replicas in a majority."""
        self._needed = needed
        self._serial = incarnation % LEASE_VALUES  # So that an echo for a predecessor matches nothing.
        self._sent: dict[int, _Sent] = {}
        self._echoed: dict[int, _Sent] = {}
        """The latest request that each node has echoed."""
        self._void_until: dict[int, float] = {}
        self._longest = 0.0
        self._confirmed = self._by_majority()
        self.term = Term(*self._confirmed, 0.0)

    def request(self, limit: float, now: float) -> int:
        """Return the serial number of a new request. No request so far will count for more than ``limit`` seconds."""
        self.shorten(limit)
        self._serial, self._longest = (self._serial + 1) % LEASE_VALUES, limit
        self._sent[self._serial] = _Sent(now, limit)
        self._sent.pop((self._serial - REQUESTS_LIMIT) % LEASE_VALUES, None)
        return self._serial

    def sent_at(self, serial: int) -> float:
        return self._sent[serial].at if serial in self._sent else -math.inf

    def echoed(self, node: int, serial: int) -> None:
        latest = self._echoed[node].at if node in self._echoed else self._void_until.get(node, -math.inf)
        if (sent := self._sent.get(serial)) and sent.at > latest:
            self._echoed[node] = sent
            self._confirmed = self._by_majority()

    def shorten(self, limit: float) -> None:
        """Count no request for longer than this."""
        if limit < self._longest:
            self._longest = limit
            self._sent, self._echoed = (
                {key: _Sent(sent.at, min(sent.limit, limit)) for key, sent in each.items()} for each in (self._sent, self._echoed)
            )
            self._shrink()

    def void(self, node: int) -> None:
        """Stop relying on a node's promise, because that node may regard this replica's connection as closed."""
        self._echoed.pop(node, None)
        self._void_until[node] = self.sent_at(self._serial)  # Echoes may still be on their way.
        self._shrink()

    def limit_default(self, default: float) -> None:
        if default < self.term.default:
            self.term = self.term._replace(default=default)

    def extend(self, default: float) -> None:
        self.term = Term(*self._confirmed, default)

    def _shrink(self) -> None:
        renewed_at, ends_at = self._confirmed = self._by_majority()
        self.term = Term(min(self.term.renewed_at, renewed_at), min(self.term.ends_at, ends_at), self.term.default)

    def _by_majority(self) -> tuple[float, float]:
        if not self._needed:
            return math.inf, math.inf
        if len(self._echoed) < self._needed:
            return -math.inf, -math.inf
        echoed = self._echoed.values()
        return sorted(each.at for each in echoed)[-self._needed], sorted(each.at + each.limit for each in echoed)[-self._needed]
