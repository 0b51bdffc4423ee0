"""Early gathers: starting a gather before the token timeout, without excluding a member that is still quorate.

Fast failover is an early gather that an exit notice starts. A ring uses exit notices only if all of its members wait as follows.

A node that is cut off gives up its ring after the token timeout plus the consensus timeout. Nodes that gather early, for
example after an exit notice, would exclude it after the consensus timeout alone, so both sides would be quorate for a token
timeout.

The wait delays the new ring, so it ends when a node leaves, joins or announces its restart: Corosync also gathers then, without
waiting. It helps only if every member waits, and a member that waited alone would keep its quorum after the others had excluded
it. So a member whose wait has ended says so in its joins. In a mixed ring, corosyncd keeps Corosync's timing and starts no early
gather that Corosync would not start. See docs/internals/membership.md.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Final

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.protections.view import View
from corosyncd.totem.wire import NO_WAIT_MARK, MembJoin, is_exit_notice

PROVING_VISITS: Final = 2
"""Number of token visits needed to prove that the token has made a full rotation."""


class EarlyGather:
    """The conditions that a gather must wait for before it excludes a member of the installed ring."""

    def __init__(self) -> None:
        self.all_wait = False
        """Whether every member of the installed ring follows this module's rules."""
        self.deadline = -inf
        """When a member that has lost the token gives up the ring."""
        self.unaware: set[int] = set()
        """Members that this node has failed for stalling the ring, and that may not know it."""
        self.exited: set[int] = set()
        """Members whose exit notice has arrived."""
        self.visits_left = 0
        """Token visits until a requested gather begins; 0 if none is requested."""
        self._from_operational = self._in_step = self._corosync_gathers = False
        self._after_token_loss = True

    def installed(self, all_wait: bool) -> None:
        """Record a new ring."""
        self.all_wait = all_wait
        self.exited.clear()

    # Starting early

    def uses_exit_notices(self, config: TotemConfig) -> bool:
        """Return whether fast failover applies to the installed ring."""
        return config.fast_failover and self.all_wait

    def trusts(self, view: View, notice: MembJoin) -> bool:
        """Return whether an exit notice is well formed, and from another member of the installed ring."""
        node = notice.system_from
        current = node in view.members and node != view.node_id and notice.ring_seq >= view.installed_sequence
        return self.uses_exit_notices(view.config) and current and not notice.proc and notice.failed == (node,)

    def member_exited(self, node: int) -> bool:
        """Record a trusted exit notice, and return whether it is the member's first."""
        first = node not in self.exited
        self.exited.add(node)
        return first

    def request(self) -> bool:
        """Ask for a gather once a full rotation has shown that no member is silent, since Corosync would exclude it early.

        Return False if one has been requested already.
        """
        if self.visits_left:
            return False
        self.visits_left = PROVING_VISITS
        return True

    def visited(self) -> bool:
        """Count a token visit, and return whether a requested gather is due."""
        if not self.visits_left:
            return False
        self.visits_left -= 1
        return not self.visits_left

    # Waiting

    def gather_began(self, view: View, cause: MembJoin | None, token_due: float, now: float) -> None:
        """Start or continue the wait. The join that is the gather's ``cause`` can end it, which even the first join must show."""
        self.visits_left = 0
        if not view.gathering:
            if token_due == inf:
                self.begin_after_token_loss()
            else:
                self.begin(token_due + view.config.consensus, now, operational=view.operational)
        if cause is not None:
            self.join_caused_gather(cause, view.members)
            self.follow_mark(cause, view.members, view.sequence)

    def begin(self, deadline: float, now: float, *, operational: bool) -> None:
        """Record the start of a gather. ``operational`` is False if it interrupts a ring that was still being formed."""
        # If only corosyncd had reason to start the previous gather, Corosync would still be waiting for its timeouts.
        self._in_step = self._corosync_gathers or now >= self.deadline
        self.deadline, self._from_operational, self._corosync_gathers = deadline, operational, False
        self._after_token_loss = False

    def begin_after_token_loss(self) -> None:
        """Record the start of a gather that has no wait, because the token timeout has already passed.

        The previous gather's state is kept: Corosync may still be waiting for that gather's timeouts when the next one begins.
        """
        self._after_token_loss = True

    def member_failed(self, member: int, gives_up_at: float) -> None:
        """Record that this node has failed ``member``, and delay the next ring until it leaves or ``gives_up_at`` has passed.

        The deadline is extended here because a gather after a token loss sets none.
        """
        self.unaware.add(member)
        self.deadline = max(self.deadline, gives_up_at)

    def member_left(self, member: int) -> None:
        """Stop waiting for a failed member that has left the ring."""
        self.unaware.discard(member)

    def stop_waiting(self) -> None:
        """Stop waiting for the failed members."""
        self.unaware.clear()

    def join_caused_gather(self, join: MembJoin, members: tuple[int, ...]) -> None:
        """Record whether the join that started the gather would also make Corosync gather: a leave, a start or a restart."""
        restarted = join.proc == (join.system_from,)
        new = any(node not in members and node not in join.failed for node in join.proc)
        if not join.nodeid and not is_exit_notice(join):
            self._corosync_gathers = True
        elif self._from_operational and (restarted or new):
            # Corosync ignores a new node while it is forming a ring.
            self._corosync_gathers = True

    @property
    def wait_ended(self) -> bool:
        """Whether this gather keeps Corosync's timing, although the ring's members would otherwise all wait."""
        return self.all_wait and self._in_step and self._corosync_gathers

    def marks_joins(self, members: tuple[int, ...]) -> bool:
        """Return whether this node's joins must tell the other members that the wait has ended."""
        # A restarted daemon's ring of one has nobody to tell, and its mark could be mistaken for one from its former ring.
        return self.wait_ended and not self._after_token_loss and len(members) > 1

    def follow_mark(self, join: MembJoin, members: tuple[int, ...], ring_sequence: int) -> None:
        """End the wait if a member has marked ``join``. This node may have missed a leave, in this gather or the previous one.

        A lower ring sequence belongs to a previous gather, and a higher one to a member that has since formed another ring.
        """
        if join.encapsulated == NO_WAIT_MARK and join.system_from in members and join.ring_seq == ring_sequence:
            self._in_step = self._corosync_gathers = True

    def join_received(self, join: MembJoin, node_id: int) -> None:
        """Stop waiting for a failed member once its join lists either this node or itself as failed."""
        if node_id in join.failed or join.system_from in join.failed:
            self.unaware.discard(join.system_from)

    def is_premature(self, view: View, join: MembJoin, now: float) -> bool:
        """Return whether a restarted member's join fails a member that this gather still waits for.

        Its sender knows no old ring, so it has waited for the consensus timeout alone.
        """
        restarted = join.system_from in view.members and not view.installed_sequence <= join.ring_seq <= view.sequence
        if not (restarted and view.gathering and join.nodeid) or view.node_id in join.failed:
            return False
        return self._waits_for(set(join.failed) - view.failed - {join.system_from}, view.members, now)

    def delays_commit(self, now: float) -> bool:
        """Return whether the next ring must wait until a failed member has given up the old ring."""
        return bool(self.unaware) and now < self.deadline

    def delays_consensus(self, silent: Iterable[int], members: tuple[int, ...], now: float) -> bool:
        """Return whether the consensus timeout must be extended to ``deadline``."""
        return self.delays_commit(now) or self._waits_for(silent, members, now)

    def _waits_for(self, nodes: Iterable[int], members: tuple[int, ...], now: float) -> bool:
        return self.all_wait and not self.wait_ended and now < self.deadline and any(node in members for node in nodes)
