"""Detects a ring whose token rotates while nothing is delivered, and the member at fault.

A member is suspected only if it can be quarantined. Otherwise it would rejoin and stall the ring again, and each eviction
could cost the others their quorum. See docs/internals/membership.md, "Stalled rings".
"""

from __future__ import annotations

from typing import Final

from corosyncd.totem.diagnostics import Diagnostics
from corosyncd.totem.events import GatherReason
from corosyncd.totem.protections.quarantine.decisions import Quarantine
from corosyncd.totem.protections.view import Regather, View, Visit
from corosyncd.totem.sequence import MASK
from corosyncd.totem.wire import RetransmitRequest

STANDSTILL_VISITS: Final = 5
"""Visits without progress, beyond ``miss_count_const``, that count as a stall. Time alone is no proof if the token is slow."""
ALONE_FACTOR: Final = 1.25
"""Token timeouts before a node concludes that it alone lacks a frame.

The extra time lets other nodes act first. If a sender's frames reach no node, its successor sees only its own retransmit requests
and would wrongly suspect itself.
"""
BLOCKED_FACTOR: Final = 1.5
"""Token timeouts before a blocked sender re-forms the ring. A node that lacks frames may be the cause, and should act first."""


class StallDetector:
    """Times a series of visits without progress."""

    def __init__(self, quarantine: Quarantine, diagnostics: Diagnostics) -> None:
        self._quarantine = quarantine
        self._diagnostics = diagnostics
        self._standstill_since = 0.0
        self._standstill_from = 0
        """The node that sent the token when the standstill began."""
        self._blocked_since = 0.0
        """When the token's seq last advanced during the standstill."""
        self._blocked_seq = 0
        self._lagging_since = 0.0
        """When a member began to hold back the token's aru."""

    def restart(self, now: float) -> None:
        """Restart the clocks after this node has been paused."""
        self._standstill_since = self._blocked_since = self._lagging_since = now

    def check(self, view: View, visit: Visit, now: float) -> Regather | None:
        """Decide whether the ring has stalled."""
        if not view.config.stall_recovery:
            return None
        if visit.standstill and (decision := self._check_standstill(view, visit, now)):
            return decision
        return self._check_laggard(view, visit, now) if visit.aru_count else None

    def _check_standstill(self, view: View, visit: Visit, now: float) -> Regather | None:
        """Either the token carries a corrupt value or a member is not receiving. Token rotation alone resolves neither."""
        config, token = view.config, visit.arrived
        if visit.standstill == 1:
            self._standstill_since, self._standstill_from = now, token.nodeid
        if visit.standstill == 1 or token.seq != self._blocked_seq:
            self._blocked_since, self._blocked_seq = now, token.seq
        if visit.standstill <= config.miss_count_const + STANDSTILL_VISITS:
            return None
        lacks, seconds = visit.aru != token.seq, now - self._standstill_since
        missing = RetransmitRequest(token.ring_representative, token.ring_sequence, (visit.aru + 1) & MASK)
        # Act early on a fast ring, where fail_recv_const would otherwise be reached first and the faulty sender's healthy
        # successor would be quarantined.
        urgent = 2 * visit.standstill > config.fail_recv_const and missing in token.rtr
        if seconds < (config.token if lacks else BLOCKED_FACTOR * config.token) and not urgent:
            return None
        if not lacks:
            laggard = token.aru_addr if token.aru != token.seq and token.aru_addr in visit.members else 0
            suspects = () if laggard in (0, view.node_id) else (laggard,)
            if suspects and not (self._spares_a_member(visit) and self._quarantine.can_spare(suspects, visit.members)):
                return None
            self._diagnostics.blocked(laggard, self._standstill_from, seconds, now)
            return Regather(GatherReason.STANDSTILL, suspects)
        if missing in visit.asked and missing not in token.rtr:
            # The frame was retransmitted during this rotation and no other node has re-formed the ring, so this node is not
            # receiving. Unless it blocks other senders, it may keep trying for fail_recv_const visits.
            blocks = token.backlog and now - self._blocked_since >= ALONE_FACTOR * config.token
            leaves = blocks and self._quarantine.can_spare((view.node_id,), visit.members)
            return Regather(GatherReason.FAILED_TO_RECEIVE) if leaves else None
        if not self._spares_a_member(visit):
            return None  # The next recovery would stall too, and would restart the count towards fail_recv_const.
        self._diagnostics.missing_everywhere(missing.seq, token.seq, self._standstill_from, seconds, now)
        # The frames of the nodes that are ahead have not reached a majority in either the old or the new ring.
        return Regather(GatherReason.STANDSTILL, visit.ahead if self._quarantine.can_spare(visit.ahead, visit.members) else ())

    def _check_laggard(self, view: View, visit: Visit, now: float) -> Regather | None:
        """Find a member whose missing frame delays a safe message or a sync round. New frames keep coming in that case."""
        config, laggard = view.config, visit.leaving.aru_addr
        if visit.aru_count == 1:
            self._lagging_since = now
        seconds = now - self._lagging_since
        if seconds < BLOCKED_FACTOR * config.token or visit.aru_count <= config.miss_count_const + STANDSTILL_VISITS:
            return None
        if not visit.waits_for_all or visit.leaving.aru == visit.aru or laggard not in visit.members:
            return None
        if not self._quarantine.can_spare((laggard,), visit.members):
            return None
        self._diagnostics.blocked(laggard, laggard, seconds, now)
        return Regather(GatherReason.STANDSTILL, (laggard,))

    def _spares_a_member(self, visit: Visit) -> bool:
        """If not, nobody acts first against a faulty sender, which would then suspect a healthy node that is joining."""
        return any(self._quarantine.can_spare((member,), visit.members) for member in visit.transitional)
