"""Admission control for client requests, based on the synchronisation state and the credit for ring messages.

Source: docs/protocol/services.md §1.3, docs/protocol/ipc.md §4.6; docs/internals/architecture.md "Limits". Upstream drops a
multicast that it cannot accept; here it waits in the client's ring buffer.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from corosyncd.engines.engine import Description

MESSAGE_OVERHEAD: Final = 1024
"""Bytes by which a ring message may be longer than the request that it comes from."""
LARGEST_REQUEST: Final = 1024 * 1024
"""The maximum size of a request that is forwarded to the ring. A larger one cannot fit in a ring message."""


class Admission(Enum):
    """How a request is handled."""

    SERVE = auto()
    WAIT = auto()
    """The request stays queued, as do the client's later requests."""
    TRY_AGAIN = auto()
    INVALID = auto()
    DENY = auto()
    """The request would modify state, and the client is read-only."""
    DROP = auto()
    """The request is one-way and too large ever to be sent."""


class RequestAdmission:
    """Decides whether to admit requests, from the available credit and the synchronisation state.

    ``flow`` is the connections' flow-control value: 2 (no multicasts, nothing is read) during synchronisation or while credit is
    low, otherwise 0. Credit counts as low once it falls below a quarter of its peak, until it is back at half. Upstream's
    equivalent is a queue that is 75 % full.
    """

    def __init__(self, description: Description) -> None:
        """Start with admission closed and no credit; the executive changes both later."""
        self._description = description
        self._in_sync = True
        """Whether a synchronisation is in progress, or none has completed yet."""
        self._credit = 0
        self._high = 0
        self._short = True
        self.flow = 0
        self._decide()

    @property
    def credit(self) -> int:
        """Bytes of NORMAL messages that the executive will still accept."""
        return max(0, self._credit)

    def close(self) -> None:
        """Close admission at the start of a synchronisation."""
        self._in_sync = True
        self._decide()

    def open(self) -> None:
        """Reopen admission after a synchronisation."""
        self._in_sync = False
        self._decide()

    def grant(self, size: int) -> None:
        """Add ``size`` bytes of credit."""
        self._credit += size
        self._high = max(self._high, self._credit)
        if self._credit * 2 >= self._high:
            self._short = False
        self._decide()

    def spend(self, size: int) -> None:
        """Deduct the credit for a submitted NORMAL message."""
        self._credit -= size
        if not self._short and self._credit * 4 < self._high:
            self._short = True
            self._decide()

    def _decide(self) -> None:
        closed = self._in_sync and not self._description.serves_during_sync
        needs_credit = bool(self._description.flow_controlled or self._description.one_way)
        self.flow = 2 if closed or (self._short and needs_credit) else 0

    def admits_batch(self, size: int) -> bool:
        """Return whether there is room for one-way requests that produce ``size`` bytes of ring messages in total."""
        return not self._in_sync and size <= LARGEST_REQUEST and size + MESSAGE_OVERHEAD <= self._credit

    def classify(self, request: int, size: int, read_only: bool = False) -> Admission:
        """Return how to handle a request of ``size`` bytes."""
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
