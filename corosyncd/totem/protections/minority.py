"""Makes a node give up its quorum soon, once its next ring cannot have one.

A gather never takes a node out of the failed set. So when the remaining candidates have too few votes, even with a quorum
device or a tie-breaker, the loss of quorum is certain. Clients hear of it only when that ring has formed, which usually takes
milliseconds. But a lossy node that still hears one peer can wait a whole consensus timeout for it, and meanwhile reports
quorum beside the majority's new ring. Such a node forms a ring of one instead.

That happens only after a first consensus timeout. Sooner, the node might exclude a silent member that has yet to notice
anything, and then help to form a quorum beside it.
"""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.totem.protections.quarantine.majority import Majority
from corosyncd.totem.protections.view import View

PATIENCE_JOINS: Final = 10
"""Join periods in which a minority must form its ring and report the loss of quorum. That is 0.5 s by default."""


class Minority:
    """Times how long this node has reported a quorum that it is certain to lose."""

    def __init__(self) -> None:
        self.due = inf
        self._timed_out = False

    def consensus_expired(self) -> None:
        """Let the rule apply from now on."""
        self._timed_out = True

    def installed(self) -> None:
        """Suspend the rule until the next consensus timeout."""
        self._timed_out = False

    def gather_began(self, view: View, majority: Majority, now: float) -> None:
        """Start the timer if the candidates have just become too few."""
        if self._timed_out and self.due == inf and _is_outvoted(view, majority):
            self.due = now + PATIENCE_JOINS * view.config.join

    def expire(self, view: View, majority: Majority) -> bool:
        """Stop the timer, and return whether this node must form a ring of one. A ring that is already forming may finish."""
        self.due = inf
        return self._timed_out and view.gathering and _is_outvoted(view, majority)


def _is_outvoted(view: View, majority: Majority) -> bool:
    has_quorum = majority.quorate and majority.within_reach_of(view.members)
    return view.config.quarantine and has_quorum and not majority.within_reach_of(view.candidates())
