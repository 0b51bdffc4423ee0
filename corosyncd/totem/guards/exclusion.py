"""Applies the quarantine to the membership protocol, and reports the faults that the protocol reveals.

Joins, merge detects and frames from a *held* (quarantined) node are dropped. If a gather includes such a node, it is added to the
failed set immediately.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from math import inf
from typing import Final

from corosyncd.log.api import Logger
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import RingId
from corosyncd.totem.guards.connectivity import BrokenPairs, NodePair, PairRecord, Suspicions
from corosyncd.totem.guards.health import Health
from corosyncd.totem.guards.health_wire import Cause
from corosyncd.totem.guards.quarantine import FIRST_HOLD, RECENT, Quarantine
from corosyncd.totem.guards.view import View
from corosyncd.totem.sequence import MASK
from corosyncd.totem.wire import CommitToken, MembJoin, ring_id, sets_of

QUARANTINE_COUNT: Final = 1 << 16
"""Subtracted from the commit token's ``token_seq`` by each member that has the quarantine enabled.

Corosync only increments that field. Versions 0.6.0 to 1.0.0rc1 add this number instead, so they never count a later version as
taking part. If they did, they would evict it for not answering their roll calls.
"""
LATE_ANSWER: Final = 0.5
"""Seconds into a gather after which a member that has sent no join is reported as unresponsive."""
ACCUSATION_JOINS: Final = 4
"""Join periods for which a member delays its reply when another member excludes it."""
WINDOW_ROUNDS: Final = 2
"""Two suspicions are consecutive if they are at most this many rounds (see ``_round``) apart."""


def _round(config: TotemConfig) -> float:
    """Return the longest time, in seconds, that rings in contact with each other take to merge."""
    return config.token + config.consensus + config.hold + config.merge


def _window(config: TotemConfig) -> float:
    return WINDOW_ROUNDS * _round(config)


class Exclusion:
    """Turns the events of the membership protocol into faults and holds."""

    def __init__(self, node_id: int, quarantine: Quarantine, suspicions: Suspicions, health: Health, logger: Logger) -> None:
        self._quarantine = quarantine
        self._suspicions = suspicions
        self._health = health
        self._logger = logger
        self.broken_pairs = BrokenPairs(node_id, quarantine)
        self.invited: set[int] = set()
        """Released nodes that this gather needs for quorum. They get as long to respond as a member."""
        self.no_join_before = -inf
        """No join is sent before this time, so that the join of the node that reported a suspicion arrives first."""
        self.late_answer_at = inf
        self._recent_rings: deque[RingId] = deque(maxlen=8)
        """The latest rings for which this node has entered COMMIT, whether or not they were installed."""

    def _ignores(self, view: View, node: int, now: float) -> bool:
        """Return whether to drop a node's frame, because either that node or this one is quarantined."""
        operational = view.operational
        if self._health.check is not None and node not in view.proc and (operational or self._health.parked):
            return True
        if operational and self._quarantine.holds(node):
            self.broken_pairs.release(_round(view.config), now)
        return self._quarantine.holds(node)

    def observe(self, view: View, join: MembJoin, now: float) -> bool:
        """Record what a join reveals about connectivity; return False if its sender is ignored."""
        if not view.config.quarantine:
            return True
        quarantine, sender, node = self._quarantine, join.system_from, view.node_id
        member = sender in view.members
        late = member and join.ring_seq < view.installed_sequence
        suspected = [] if late and view.operational else self._suspicions.observe(join, view.config, now)
        if suspected:
            # Delay this node's join, which repeats the suspicion, so that other nodes receive the reporter's join first.
            self.no_join_before = now + view.config.join
            self._report(self.broken_pairs.suspected(sender, suspected, _window(view.config), now))
        asked_for = sets_of(join).candidates if join.nodeid and not late else frozenset()
        if node not in asked_for:
            asked_for = frozenset()
        elif sender != node:
            quarantine.answered(sender, _window(view.config), now)
            if not member:
                self._health.readmitted_by([sender], now)
        if self._ignores(view, sender, now):
            return False
        accused = join.nodeid and member and not late and node in join.failed and not view.gathering
        if accused and quarantine.enforcing:
            # This node's reply will list the accuser as failed, and a member that missed the accusation would then fail the
            # accuser too. Delay the reply until the accuser has repeated its join.
            self.no_join_before = now + ACCUSATION_JOINS * view.config.join
        if join.nodeid and sender in join.failed and not late:
            self.blame_member(view, sender, now)  # A node lists itself as failed when it cannot receive frames.
        quarantine.proposed(asked_for, sender, now)
        return True

    def observe_frame(self, view: View, node: int, now: float) -> bool:
        """Record a frame from another ring; return False if its sender is ignored."""
        if self._ignores(view, node, now):
            return False
        self._suspicions.heard(node)
        return True

    def begin_gather(self, view: View, now: float) -> list[int]:
        """Release the held nodes that the next ring needs for quorum, and return those that it should wait for."""
        quarantine, config = self._quarantine, view.config
        if view.operational and quarantine.enforcing:
            self.late_answer_at = now + LATE_ANSWER + config.send_join
            self._health.schedule_size_check(now + config.token + config.consensus)
        # Wait only for a held node that the timeouts would have kept as a member. Waiting for another would prolong the quorum
        # of a node that is cut off.
        answering = quarantine.answering(now - config.consensus - (0.0 if view.gathering else config.token))
        candidates = view.candidates()
        quarantine.review(candidates, now)
        if quarantine.majority.held_by(view.members) and not quarantine.majority.held_by(candidates):
            self.broken_pairs.release_without(view.failed.intersection(view.members), now)
        invited = sorted(answering.difference(quarantine.held(), view.proc))
        self.invited.update(invited)
        return invited

    def report_unresponsive(self, view: View, now: float) -> None:
        """Count a fault for the members that keep a majority waiting. This only names them; the timeouts decide the rest."""
        self.late_answer_at = inf
        members = set(view.candidates()).intersection(view.members)
        late = self._suspicions.never_heard(members - {view.node_id})
        if view.gathering and self._quarantine.can_exclude(late, members):
            for node in late:
                self._quarantine.fault(node, Cause.UNRESPONSIVE, now)

    def blame(self, view: View, nodes: Sequence[int], now: float, cause: Cause = Cause.STALLED) -> Sequence[int]:
        """Quarantine nodes that stall the ring, if their votes can be spared. Return those that are now held."""
        if not self._quarantine.can_exclude(view.failed.union(nodes), view.members):
            return ()
        for node in nodes:
            self._quarantine.fault(node, cause, now)
            self._quarantine.confine(node, now)
        return nodes

    def blame_member(self, view: View, node: int, now: float, cause: Cause = Cause.STALLED) -> None:
        """Blame a node only if it is another member of the installed ring."""
        if node in view.members and node != view.node_id:
            self.blame(view, (node,), now, cause)

    def mark(self, config: TotemConfig, token: CommitToken) -> CommitToken:
        """Record that this node enters COMMIT, and return the commit token with ``QUARANTINE_COUNT`` applied."""
        self._recent_rings.append(ring_id(token))
        return token._replace(token_seq=(token.token_seq - QUARANTINE_COUNT) & MASK) if config.quarantine else token

    def installed(self, view: View, token: CommitToken, lost: Mapping[int, bool], now: float) -> None:
        """Update the quarantine for the ring that ``token`` has formed; see ``Quarantine.installed``."""
        quarantine, members = self._quarantine, token.addresses
        departed = dict(lost) if quarantine.supported else {}
        for node, entry in zip(members, token.entries, strict=True):
            if entry[:2] in self._recent_rings or entry.ring_sequence < view.installed_sequence:
                departed.pop(node, None)  # It only appears to have rejoined, because it or this node missed an installation.
        self.late_answer_at = inf
        self.invited.clear()
        self._health.schedule_size_check(inf)
        self._suspicions.forget()
        self.broken_pairs.installed(members, now)
        all_marked = (token.token_seq + QUARANTINE_COUNT * len(members)) & MASK < QUARANTINE_COUNT
        quarantine.installed(members, departed, all_marked and view.config.quarantine, now)
        self._health.readmitted_by(members, now)
        quarantine.review(members, now)

    def confirmed_failures(self, view: View, join: MembJoin) -> list[int]:
        """Return the non-members that a join reports as failed and that this node has never heard.

        The sender need not be a member, because this node's own consensus timeout would fail them anyway.
        """
        if not view.config.quarantine or not join.nodeid or view.node_id in join.failed or join.system_from in view.failed:
            return []
        return self._suspicions.never_heard(set(join.failed).difference(view.members))

    def report_silent(self, view: View, silent: Sequence[int], now: float) -> None:
        """Record the nodes that missed the consensus timeout, unless this node is itself quarantined."""
        if not view.config.quarantine or now < self._health.noticed_at + RECENT:
            return
        suspicions = self._suspicions
        outsiders = [node for node in silent if node not in view.members]
        # Suspect a broken link between this node and each node that only the others can hear.
        self._report(self.broken_pairs.suspected(view.node_id, suspicions.never_heard(outsiders), _window(view.config), now))
        for node in suspicions.unanswered(outsiders):
            if (record := self._quarantine.unanswered(node, now)) is not None:
                self._logger.warning("node_not_responding", node=node, local_node=view.node_id, seconds=record.backoff)

    def _report(self, broken: Mapping[NodePair, PairRecord]) -> None:
        for (low, high), pair in broken.items():
            record = self._quarantine.records.get(pair.excluded)
            seconds = record.backoff if record else FIRST_HOLD
            self._logger.warning("pair_unreachable", node=low, peer=high, excluded=pair.excluded, seconds=seconds)
