"""Applies the quarantine to the gather, and reports the faults that joins and timeouts reveal.

Joins, merge detects and frames from a quarantined node are dropped. If a gather includes such a node, it is failed immediately.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from math import inf
from typing import Final

from corosyncd.log.api import Logger
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import GatherReason, RingId
from corosyncd.totem.protections.quarantine.decisions import FIRST_TRIAL, RECENT, Quarantine, Release
from corosyncd.totem.protections.quarantine.detectors.joins import JoinLog
from corosyncd.totem.protections.quarantine.detectors.pairs import BrokenPairs
from corosyncd.totem.protections.quarantine.health_check import LocalNode
from corosyncd.totem.protections.view import Cause, Regather, View
from corosyncd.totem.wire import CommitToken, MembJoin, ring_id, sets_of

LATE_ANSWER: Final = 0.5
"""Seconds into a gather after which a member that has sent no join is suspected as unresponsive."""
REPLY_DELAY: Final = 4
"""Join periods for which a member delays its reply to a join that fails it."""


def _round(config: TotemConfig) -> float:
    """Return the longest time, in seconds, that rings in contact with each other take to merge."""
    return config.token + config.consensus + config.hold + config.merge


class Admission:
    """Follows the joins and the timeouts of each gather."""

    def __init__(self, quarantine: Quarantine, joins: JoinLog, pairs: BrokenPairs, local: LocalNode, logger: Logger) -> None:
        self._quarantine = quarantine
        self._joins = joins
        self._pairs = pairs
        self._local = local
        self._logger = logger
        self.invited: set[int] = set()
        """Released nodes that this gather needs for quorum. They get as long to respond as a member."""
        self.no_join_before = -inf
        """No join is sent before this time, so that another node's join arrives first."""
        self.late_answer_at = inf
        self._overdue_at = inf
        """When the first consensus timeout since the last ring is due. Each change of the sets restarts the timer itself."""
        self.gives_up_at = inf
        """The same, once a member has failed this node."""
        self._recent_rings: deque[RingId] = deque(maxlen=8)
        """The latest rings for which this node has entered COMMIT, whether or not they were installed."""

    # Frames

    def admits_join(self, view: View, join: MembJoin, now: float) -> bool:
        """Learn from a join; return False if it is dropped."""
        if not view.config.quarantine:
            return True
        quarantine, sender, node = self._quarantine, join.system_from, view.node_id
        member = sender in view.members
        late = member and join.ring_seq < view.installed_sequence
        current = bool(join.nodeid) and not late
        if not (late and view.operational) and (unheard := self._joins.observe(join, view.config, now)):
            # Delay this node's join, which will fail them too, so that other nodes receive the sender's join first.
            self.no_join_before = now + view.config.join
            self.timed_out(view, sender, unheard, now)
        proposes = current and node in sets_of(join).candidates
        if proposes:
            quarantine.asked_to_join(sender, 2 * _round(view.config), now)
            if not member:
                self._local.readmitted_by([sender], now)
        if self._ignores(view, sender, now):
            return False
        if current and member and node in join.failed and not view.gathering and quarantine.enforcing:
            # This node's reply will fail the sender, and so would a member that receives only the reply. Delay it until the
            # sender has repeated its join.
            self.no_join_before = now + REPLY_DELAY * view.config.join
        if current and member and sender in join.failed and sender != node:  # It cannot receive frames.
            quarantine.suspect(view, Cause.STALLED, [sender], now)
        if proposes:
            quarantine.proposed(sets_of(join).candidates, sender, now)
        return True

    def admits_frame(self, view: View, node: int, now: float) -> bool:
        """Learn from a frame of another ring; return False if it is dropped."""
        if self._ignores(view, node, now):
            return False
        self._joins.heard(node)
        return True

    def _ignores(self, view: View, node: int, now: float) -> bool:
        """Return whether to drop a node's frame, because either that node or this one is quarantined."""
        if self._local.check is not None and node not in view.proc and (view.operational or self._local.parked):
            return True
        if view.operational and self._quarantine.has(node):
            self._release(self._pairs.abandoned(_round(view.config), now), now)
        return self._quarantine.has(node)

    def failed_by(self, view: View, join: MembJoin) -> list[int]:
        """Return the non-members that a join fails and that this node has never heard.

        The sender need not be a member, because this node's own consensus timeout would fail them anyway.
        """
        if not view.config.quarantine:
            return []
        if view.node_id in join.failed and join.system_from in view.members:
            self.gives_up_at = self._overdue_at
        if not join.nodeid or view.node_id in join.failed or join.system_from in view.failed:
            return []
        return self._joins.never_heard(set(join.failed).difference(view.members))

    # The gather and its timeouts

    def gather_began(self, view: View, token_due: float, now: float) -> list[int]:
        """Release the nodes that the next ring needs for quorum, and return those that it should wait for."""
        quarantine, config = self._quarantine, view.config
        if view.operational:
            self._overdue_at = (now if token_due == inf else token_due) + config.consensus
            if quarantine.enforcing:
                self.late_answer_at = now + LATE_ANSWER + config.send_join
        # Wait only for a node that the timeouts would have kept as a member. Waiting for another would prolong the quorum of a
        # node that is cut off.
        answering = quarantine.answering(now - config.consensus - (0.0 if view.gathering else config.token))
        candidates = view.candidates()
        quarantine.review(candidates, now)
        if quarantine.majority.formed_by(view.members) and not quarantine.majority.formed_by(candidates):
            self._release(self._pairs.abandoned_by(view.failed.intersection(view.members)), now)
        invited = sorted(answering.difference(quarantine.stays(), view.proc))
        self.invited.update(invited)
        return invited

    def answer_late(self, view: View, now: float) -> None:
        """Suspect the members that keep a majority waiting."""
        self.late_answer_at = inf
        members = set(view.candidates()).intersection(view.members)
        late = self._joins.never_heard(members - {view.node_id})
        if view.gathering and self._quarantine.can_spare(late, members):
            self._quarantine.suspect(view, Cause.UNRESPONSIVE, late, now)

    def give_up(self, view: View) -> Regather | None:
        """Fail the members that have not replied. Waiting again would make this node's quorum outlast its eviction."""
        self.gives_up_at = inf
        others = set(view.members) - view.failed - {view.node_id}
        silent = (*self._joins.never_heard(others), *self._joins.unanswered(others))
        return Regather(GatherReason.CONSENSUS_TIMEOUT, silent) if view.gathering and silent else None

    def consensus_expired(self, view: View, silent: Sequence[int], now: float) -> None:
        """Suspect the non-members that have missed the timeout, unless this node has itself been quarantined."""
        if not view.config.quarantine or now < self._local.noticed_at + RECENT:
            return
        outsiders = [node for node in silent if node not in view.members]
        self.timed_out(view, view.node_id, self._joins.never_heard(outsiders), now)  # Only the others can hear them.
        for node in self._joins.unanswered(outsiders):
            known = self._quarantine.has(node)
            if self._quarantine.suspect(view, Cause.SILENT, [node], now) and not known:
                seconds = self._quarantine.records[node].backoff
                self._logger.warning("node_not_responding", node=node, local_node=view.node_id, seconds=seconds)

    def timed_out(self, view: View, reporter: int, nodes: Sequence[int], now: float) -> None:
        """Record that ``reporter`` has not heard these nodes, and suspect one end of each pair that is broken."""
        quarantine = self._quarantine
        verdict = self._pairs.timed_out(reporter, nodes, 2 * _round(view.config), now)
        for node in verdict.cleared:
            quarantine.release(node, Release.TRIAL, now)
        for ends, pair in verdict.active.items():
            quarantine.suspect(view, Cause.UNREACHABLE, [pair.suspect], now, ends.other(pair.suspect))
            pair.follow(quarantine.records[pair.suspect])
        for (low, high), pair in verdict.fresh.items():
            record = quarantine.records.get(pair.suspect)
            seconds = record.backoff if record else FIRST_TRIAL
            self._logger.warning("pair_unreachable", node=low, peer=high, excluded=pair.suspect, seconds=seconds)

    def _release(self, nodes: Sequence[int], now: float) -> None:
        for node in nodes:
            self._quarantine.release(node, Release.PEER_GONE, now)

    # The next ring

    def committing(self, token: CommitToken) -> None:
        """Record that this node enters COMMIT."""
        self._recent_rings.append(ring_id(token))

    def installed(self, view: View, token: CommitToken, lost: Mapping[int, bool], supported: bool, now: float) -> None:
        """Update the quarantine for the ring that ``token`` has formed; see ``Quarantine.installed``."""
        quarantine, members = self._quarantine, token.addresses
        departed = dict(lost) if quarantine.supported else {}
        for node, entry in zip(members, token.entries, strict=True):
            if entry[:2] in self._recent_rings or entry.ring_sequence < view.installed_sequence:
                departed.pop(node, None)  # It only appears to have rejoined, because it or this node missed an installation.
        if not quarantine.majority.formed_by([node for node in view.members if node not in lost]):
            # The nodes that stayed with this one are a minority, so it was this side that was paused or cut off.
            departed = {node: notified for node, notified in departed.items() if notified or node not in members}
        self.late_answer_at = self.gives_up_at = inf
        self.invited.clear()
        self._joins.forget()
        self._pairs.installed(members, now)
        quarantine.installed(members, departed, supported, now)
        self._local.readmitted_by(members, now)
        quarantine.review(members, now)
