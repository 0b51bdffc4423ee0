"""The holder's side of ``exchange``: until when this replica's locks are valid."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from libcpg.replication.protocol.wire import LEASE_VALUES

REQUESTS_LIMIT: Final = 1024
"""The number of requests that are remembered. The echo of an earlier one extends nothing."""


class Term(NamedTuple):
    """What the locks may rely on. It is replaced as a whole, so any thread may read it."""

    renewed_at: float
    """When this replica sent the latest request that a majority has echoed."""
    default: float
    """The lease of a lock without a ``grace``, in seconds."""

    def valid_until(self, grace: float | None) -> float:
        return self.renewed_at + (grace or self.default)


class Lease:
    """This replica's requests, and their echoes.

    Bad news shortens the ``term`` immediately, but only ``extend`` lengthens it. So a caller that checks its locks before each
    ``extend`` notices every gap, even one that a later echo has covered.
    """

    def __init__(self, incarnation: int, needed: int) -> None:
        """``needed`` is the number of other replicas in a majority."""
        self._needed = needed
        self._serial = incarnation % LEASE_VALUES  # So that an echo for a predecessor matches nothing.
        self._sent: dict[int, float] = {}
        self._echoed: dict[int, float] = {}
        """When the latest request that each node has echoed was sent."""
        self._void_until: dict[int, float] = {}
        self._confirmed = self._by_majority()
        self.term = Term(self._confirmed, 0.0)

    def request(self, now: float) -> int:
        """Return the serial number of a new request."""
        self._serial = (self._serial + 1) % LEASE_VALUES
        self._sent[self._serial] = now
        self._sent.pop((self._serial - REQUESTS_LIMIT) % LEASE_VALUES, None)
        return self._serial

    def sent_at(self, serial: int) -> float:
        return self._sent.get(serial, -math.inf)

    def echoed(self, node: int, serial: int) -> None:
        if self.sent_at(serial) > self._echoed.get(node, self._void_until.get(node, -math.inf)):
            self._echoed[node] = self._sent[serial]
            self._confirmed = self._by_majority()

    def void(self, node: int) -> None:
        """Stop relying on a node's promise, because that node may regard this replica's connection as closed."""
        self._echoed.pop(node, None)
        self._void_until[node] = self.sent_at(self._serial)  # Echoes may still be on their way.
        self._confirmed = self._by_majority()
        self.term = self.term._replace(renewed_at=min(self.term.renewed_at, self._confirmed))

    def limit_default(self, default: float) -> None:
        if default < self.term.default:
            self.term = self.term._replace(default=default)

    def extend(self, default: float) -> None:
        self.term = Term(self._confirmed, default)

    def _by_majority(self) -> float:
        if not self._needed:
            return math.inf
        return sorted(self._echoed.values())[-self._needed] if len(self._echoed) >= self._needed else -math.inf
