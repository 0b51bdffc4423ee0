"""The ring's timers: deadlines on the caller's clock, nothing that runs by itself.

Source: docs/protocol/totem.md §3.3.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Final

STOPPED: Final = inf


@dataclass(slots=True, eq=False)
class Timers:
    """When each timer expires; ``STOPPED`` when it does not run."""

    token: float = STOPPED
    """The token is lost."""
    warning: float = STOPPED
    """The token is late enough for a line in the log."""
    retransmit: float = STOPPED
    """The stored token is sent again."""
    late: float = STOPPED
    """The token has taken much longer than a rotation usually does."""
    heartbeat: float = STOPPED
    """The token is lost, sooner than ``token`` tells."""
    hold: float = STOPPED
    """The representative lets the held token go."""
    forward: float = STOPPED
    """The executive's throttle lets the token go."""
    pace: float = STOPPED
    """A token that has waited for more messages makes its visit."""
    merge: float = STOPPED
    """The representative looks for other rings."""
    join: float = STOPPED
    """My join is repeated."""
    send_join: float = STOPPED
    """A delayed join leaves."""
    consensus: float = STOPPED
    """Nodes that have not agreed are failed."""
    apart: float = STOPPED
    """Nodes whose node lists differ get another chance."""
    overdue: float = STOPPED
    """The token is late enough for a roll call."""
    beacon: float = STOPPED
    """The next beacon of a roll call is sent."""
    quarantine: float = STOPPED
    """Notices and probes are sent, and holds expire."""

    def stop_all(self) -> None:
        """Stop every timer."""
        self.apart = self.beacon = self.quarantine = STOPPED
        self.stop_ring()
        self.stop_gather()

    def stop_ring(self) -> None:
        """Stop what only a rotating token needs."""
        self.token = self.warning = self.retransmit = self.heartbeat = self.overdue = STOPPED
        self.late = self.hold = self.forward = self.pace = self.merge = STOPPED

    def stop_gather(self) -> None:
        """Stop what only a round of joins needs."""
        self.join = self.send_join = self.consensus = STOPPED

    def nearest(self) -> float:
        """The next deadline."""
        # In pairs, which a compiled build compares without making objects of them.
        loss = min(min(self.token, self.warning), min(self.retransmit, self.heartbeat))
        rest = min(min(self.hold, self.forward), min(self.merge, self.late))
        gather = min(min(self.join, self.send_join), min(self.consensus, self.apart))
        health = min(min(self.overdue, self.beacon), self.quarantine)
        return min(min(loss, rest), min(gather, min(self.pace, health)))
