"""Admission of client requests, by the state of synchronisation and the credit for ring messages.

Source: docs/protocol/services.md §1.3, docs/protocol/ipc.md §4.6; docs/internals/architecture.md "Limits". Upstream drops a
multicast that it cannot take; here it waits in its client's ring.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from corosyncd.engines.engine import Description

MESSAGE_OVERHEAD: Final = 1024
"""Bytes by which a ring message may be longer than the request that it comes from."""
LARGEST_REQUEST: Final = 1024 * 1024
"""A request that goes to the ring may be this long: more never fits one ring message."""


class Admission(Enum):
    """What becomes of a request."""

    SERVE = auto()
    WAIT = auto()
    """It stays queued, and so do the later requests of its client."""
    TRY_AGAIN = auto()
    INVALID = auto()
    DENY = auto()
    """It would change something, and its client is read-only."""
    DROP = auto()
    """It has no response and can never be sent."""


class RequestAdmission:
    """The credit for ring messages, and whether a synchronisation runs.

    ``flow`` is the flow control value of the connections: 2 (no multicasts, nothing is read) while synchronising or short of
    room, else 0. Short means less than a quarter of the most there ever was, until half of it is back (upstream: a queue 75 %
    full).
    """

    def __init__(self, description: Description) -> None:
        """Nothing is admitted, and there is no credit, until the executive grants both."""
        self._description = description
        self._in_sync = True
        """Whether a synchronisation runs, or none has been completed yet."""
        self._credit = 0
        self._high = 0
        self._short = True
        self.flow = 0
        self._decide()

    @property
    def credit(self) -> int:
        """Bytes of NORMAL messages that the executive still takes."""
        return max(0, self._credit)

    def close(self) -> None:
        """A synchronisation begins."""
        self._in_sync = True
        self._decide()

    def open(self) -> None:
        """The synchronisation is complete."""
        self._in_sync = False
        self._decide()

    def grant(self, size: int) -> None:
        """The executive has room for so many more bytes."""
        self._credit += size
        self._high = max(self._high, self._credit)
        if self._credit * 2 >= self._high:
            self._short = False
        self._decide()

    def spend(self, size: int) -> None:
        """A NORMAL message was handed over."""
        self._credit -= size
        if not self._short and self._credit * 4 < self._high:
            self._short = True
            self._decide()

    def _decide(self) -> None:
        closed = self._in_sync and not self._description.serves_during_sync
        needs_credit = bool(self._description.flow_controlled or self._description.one_way)
        self.flow = 2 if closed or (self._short and needs_credit) else 0

    def admits_batch(self, size: int) -> bool:
        """Whether one-way requests may be served that become ring messages of ``size`` bytes in all."""
        return not self._in_sync and size <= LARGEST_REQUEST and size + MESSAGE_OVERHEAD <= self._credit

    def judge(self, request: int, size: int, read_only: bool = False) -> Admission:
        """What becomes of a request of ``size`` bytes."""
        description = self._description
        if not 0 <= request < description.requests:
            return Admission.INVALID
        if read_only and request not in description.reading:
            return Admission.DENY
        if request in description.one_way:
            if size > LARGEST_REQUEST:
                return Admission.DROP
            refusal = Admission.WAIT
        elif request in description.flow_controlled:
            if size > LARGEST_REQUEST:
                return Admission.INVALID
            refusal = Admission.TRY_AGAIN
        else:
            return Admission.SERVE
        return refusal if self._in_sync or size + MESSAGE_OVERHEAD > self._credit else Admission.SERVE
