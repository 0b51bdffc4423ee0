"""The life of a sick node, as each other node records it. A node without a record is healthy.

===========  =====================================================================  ========================================
State        Meaning                                                                Invariant
===========  =====================================================================  ========================================
SUSPECT      It has had a fault, but is treated like any other node.                It has no ``stay``.
LEAVING      It is quarantined, and no ring has been installed since. Joins that    It has a ``stay``.
             propose it may be older than that, and are not followed.
QUARANTINED  The installed ring lacks it. Another node's proposal releases it.      It has a ``stay``, and is not a member.
RELEASED     It may return, for a reason other than its own report.                 It has no ``stay``.
RECOVERED    It has passed the check or is a member again. Its faults still count.  It has no ``stay``.
===========  =====================================================================  ========================================

In every state:

- A node whose release is being announced has no ``stay``.
- While the health check does not apply, every ``stay`` has a cause in ``BLOCKING``, rests on this node's own evidence, and has no
  hold-down. So it costs no vote.

The simulator checks the invariants after every step.
"""

from __future__ import annotations

from enum import Enum, auto
from math import inf
from typing import Final

from corosyncd.totem.protections.quarantine.wire import FAILING
from corosyncd.totem.protections.view import Cause

BLOCKING: Final = (Cause.UNREACHABLE, Cause.SILENT)
"""The causes that prevent a node from joining a ring anyway."""


class State(Enum):
    """See the table above."""

    SUSPECT = auto()
    LEAVING = auto()
    QUARANTINED = auto()
    RELEASED = auto()
    RECOVERED = auto()


class Event(Enum):
    """What changes a state."""

    FAULT = auto()
    QUARANTINE = auto()
    RING_WITHOUT_IT = auto()
    RING_WITH_IT = auto()
    PASSED_CHECK = auto()
    RELEASE = auto()


TRANSITIONS: Final[dict[tuple[State, Event], State]] = {
    (State.SUSPECT, Event.QUARANTINE): State.LEAVING,
    (State.SUSPECT, Event.RING_WITH_IT): State.RECOVERED,
    (State.SUSPECT, Event.FAULT): State.SUSPECT,
    (State.LEAVING, Event.RING_WITHOUT_IT): State.QUARANTINED,
    (State.LEAVING, Event.PASSED_CHECK): State.RECOVERED,
    (State.LEAVING, Event.RELEASE): State.RELEASED,
    (State.QUARANTINED, Event.PASSED_CHECK): State.RECOVERED,
    (State.QUARANTINED, Event.RELEASE): State.RELEASED,
    (State.RELEASED, Event.RING_WITH_IT): State.RECOVERED,
    (State.RELEASED, Event.FAULT): State.SUSPECT,
    (State.RELEASED, Event.QUARANTINE): State.LEAVING,
    (State.RECOVERED, Event.FAULT): State.SUSPECT,
    (State.RECOVERED, Event.QUARANTINE): State.LEAVING,
}
"""An event that is not listed for a state changes nothing."""


class Stay:
    """One stay in quarantine."""

    def __init__(self, now: float) -> None:
        self.began: Final = now
        self.hold_down = 0.0
        """Seconds for which the node must pass the health check."""
        self.adopted = False
        """Whether it rests on another member's evidence."""
        self.announce = True
        """Whether this member owes a notice, even if others send the periodic ones."""
        self.healthy = FAILING
        """What the node has last reported."""
        self.reported_at = -inf
        self.answered_at = -inf
        """When it last echoed a probe, or sent a join that proposes this node."""
        self.asking_since = inf
        """When it began to send such joins without also sending reports."""


class Record:
    """One node's state and recent faults."""

    def __init__(self, cause: Cause, now: float) -> None:
        self.state = State.SUSPECT
        self.since = now
        """The time of the last transition."""
        self.stay: Stay | None = None
        self.cause = cause
        self.peer = 0
        """The member that an ``UNREACHABLE`` node cannot reach."""
        self.faults = 0
        self.fault_ring = -1
        """The number of rings installed at the last fault, so that an incident detected in several ways counts once."""
        self.drops = 0
        """How often the timeouts have dropped the node."""
        self.backoff = 0.0
        """Seconds from the start of a stay until a trial readmission, if the node cannot run the health check."""
        self.released_at = -inf

    def apply(self, event: Event, now: float) -> None:
        """Make the event's transition, if this state has one."""
        state = TRANSITIONS.get((self.state, event))
        if state is None:
            return
        self.state, self.since = state, now
        if state is State.LEAVING:
            self.stay = Stay(now)
        elif state is not State.QUARANTINED and self.stay is not None:
            self.stay, self.released_at = None, now
