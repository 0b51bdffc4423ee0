"""The protections' interface to the protocol. A method takes values, and returns a decision that the protocol carries out."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from math import inf

from corosyncd.ping_loss import Loss, Watch
from corosyncd.totem import capabilities
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.diagnostics import Diagnostics
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import GatherReason
from corosyncd.totem.protections.early_gather import EarlyGather
from corosyncd.totem.protections.join_flood import JoinFlood
from corosyncd.totem.protections.list_mismatch import ListMismatch
from corosyncd.totem.protections.merge_wait import MergeWait
from corosyncd.totem.protections.minority import Minority
from corosyncd.totem.protections.node_list import NodeList
from corosyncd.totem.protections.quarantine.admission import Admission
from corosyncd.totem.protections.quarantine.decisions import Quarantine, Release
from corosyncd.totem.protections.quarantine.detectors.joins import JoinLog
from corosyncd.totem.protections.quarantine.detectors.loss import LossDetector
from corosyncd.totem.protections.quarantine.detectors.pairs import BrokenPairs
from corosyncd.totem.protections.quarantine.detectors.sizes import SizeCheck
from corosyncd.totem.protections.quarantine.detectors.stall import StallDetector
from corosyncd.totem.protections.quarantine.distrust import Distrust
from corosyncd.totem.protections.quarantine.health_check import LocalNode
from corosyncd.totem.protections.quarantine.majority import Majority
from corosyncd.totem.protections.quarantine.notices import Notices
from corosyncd.totem.protections.quarantine.wire import SMALL_PROBE, is_health_frame
from corosyncd.totem.protections.view import Cause, Checked, PairStatus, QuarantineStatus, Regather, View, Visit
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import CommitToken, MembJoin, Reason


class Protections:
    """Builds the protections, and combines their answers where a step of the protocol concerns several."""

    def __init__(
        self,
        node_id: int,
        config: TotemConfig,
        effects: EffectQueue,
        statistics: Statistics,
        diagnostics: Diagnostics,
        now: float,
    ) -> None:
        logger = self._logger = effects.logger
        self._statistics = statistics
        self._all_corosyncd = True
        self._minority = Minority()
        self._join_flood = JoinFlood()
        self._merge_wait = MergeWait()
        early = self._early_gather = EarlyGather()
        nodes = self._node_list = NodeList(node_id)
        quarantine = self._quarantine = Quarantine(config.quarantine_hold, logger)
        self._lists = ListMismatch(nodes, quarantine, effects, statistics)
        self._joins = JoinLog(node_id)
        self._pairs = BrokenPairs(node_id, quarantine)
        self._loss = LossDetector(node_id, quarantine, logger)
        self._sizes = SizeCheck(node_id)
        self._stall = StallDetector(quarantine, diagnostics)
        self._distrust = Distrust(quarantine, self._loss, self._sizes)
        self._local = LocalNode(node_id, quarantine, self._loss, self._joins, early, nodes, effects, now)
        self._notices = Notices(quarantine, self._local, self._loss, self._sizes, early, nodes, effects, statistics)
        self._admission = Admission(quarantine, self._joins, self._pairs, self._local, logger)

    # Which frames count

    def receive_from(self, source: int) -> bool:
        """Record the listed node at the next frames' source address, or 0. Return whether that node uses a wrong id."""
        return self._node_list.receive_from(source)

    def is_flood(self, join: bytes, now: float) -> bool:
        """Count a join against its sender, and return whether to drop it."""
        return self._join_flood.drops(join, now)

    def admits_exit_notice(self, view: View, notice: MembJoin) -> bool:
        """Return whether an exit notice is valid for a current member."""
        node = notice.system_from
        if self._node_list.source not in (0, node) or not self._early_gather.trusts(view, notice):
            self._statistics.drop(Reason.JOIN_IGNORED)
            return False
        if self._early_gather.member_exited(node):
            self._statistics.early_suspicions += 1
            self._logger.notice("peer_exited", node=node)
        return True

    def check_join(self, view: View, join: MembJoin, now: float) -> Checked:
        """Check a join against the node list."""
        return self._lists.check_join(view, join, now)

    def admits_join(self, view: View, join: MembJoin, now: float) -> bool:
        """Learn from a join that has passed ``check_join``, and return whether it counts."""
        # A lossy node can take seconds to hear that every member has failed it, so only its report shows that it has left.
        if not (join.nodeid and self._quarantine.has(join.system_from, Cause.LOSSY)):
            self._early_gather.join_received(join, view.node_id)
        untimely = self._early_gather.is_premature(view, join, now) or self._merge_wait.ignores(view, join.system_from, now)
        if untimely or self._distrust.drops(view, join, now):
            self._statistics.drop(Reason.JOIN_IGNORED)
            return False
        return self._count_if_ignored(self._admission.admits_join(view, join, now))

    def admits_merge_detect(self, view: View, sender: int, now: float) -> bool:
        """Return whether the sender of a merge detect is listed at its address."""
        return self._lists.check_merge_detect(view, sender, now)

    def admits_foreign(self, view: View, node: int, now: float) -> bool:
        """Return whether a frame that ``node`` has originated in another ring may start a merge."""
        if self._merge_wait.ignores(view, node, now):
            return False
        return self._lists.check_originator(view, node) and self._count_if_ignored(self._admission.admits_frame(view, node, now))

    def admits_commit_token(self, sender: int, now: float) -> bool:
        """Return whether to follow a commit token of the first rotation."""
        return self._lists.check_commit_token(sender) and not self.delays_commit(now)

    def owns(self, hold_cancel: bytes) -> bool:
        """Return whether a frame of that type is the quarantine's, and so is for ``receive``."""
        return is_health_frame(hold_cancel)

    def receive(self, view: View, frame: bytes, stale: bool, now: float) -> Regather | None:
        """Process a notice, a report or a probe. It is ``stale`` if it was queued during a long pause."""
        return self._notices.receive(view, frame, stale, now)

    def enforces_quarantine(self) -> bool:
        """Return whether the members have a majority of their own, and all take part in the quarantine."""
        return self._quarantine.enforcing

    def _count_if_ignored(self, admitted: bool) -> bool:
        if not admitted:
            self._statistics.drop(Reason.IGNORED_NODE)
        return admitted

    # When to gather

    def announces_exit(self, config: TotemConfig) -> bool:
        """Return whether an exit notice should be sent if the daemon dies."""
        return not self._lists.isolated and self._early_gather.uses_exit_notices(config)

    def may_gather_early(self) -> bool:
        """Return whether a gather before the token timeout is safe. Otherwise call ``request_gather``."""
        return self._early_gather.all_wait

    def request_gather(self) -> bool:
        """Ask for a gather after a full rotation; return False if that has been done already."""
        return self._early_gather.request()

    def token_visited(self) -> bool:
        """Count a token visit, and return whether the requested gather is due."""
        return self._early_gather.visited()

    def check_stall(self, view: View, visit: Visit, now: float) -> Regather | None:
        """Decide whether the ring has stalled. The suspect follows from who acts first, so all members must run corosyncd."""
        decision = self._stall.check(view, visit, now) if self._all_corosyncd else None
        if decision is not None:
            self._suspect_members(view, Cause.STALLED, decision.failed, now)
        return decision

    def watch(self, view: View, synchronized: bool, now: float) -> Watch:
        """Return whose loss the transport is to measure, and whose last link it is to keep up."""
        check = self._local.check
        if check is not None and check.notice.cause is Cause.LOSSY:
            return Watch(carried=check.notice.members)
        return self._loss.watch(view, synchronized, now)

    def check_losses(self, view: View, losses: Mapping[int, Loss], exempt: Sequence[int], now: float) -> Regather | None:
        """Decide whether lossy nodes must leave. The ``exempt`` candidates are not suspected yet."""
        quarantine = self._quarantine
        quarantine.excuse_reports([node for node, loss in losses.items() if loss.current])
        if not (suspects := self._loss.measured(view, losses, now)):
            return None
        candidates = view.candidates()
        quarantine.suspect(view, Cause.LOSSY, [node for node in suspects if node not in candidates], now)
        nodes = [node for node in suspects if node in candidates and node not in exempt]
        quarantine.suspect(view, Cause.LOSSY, [node for node in nodes if node not in view.members], now)
        self._suspect_members(view, Cause.LOSSY, [node for node in nodes if node in view.members], now)
        return Regather(GatherReason.STANDSTILL, tuple(nodes)) if nodes else None

    def awaits_lossy_node(self, view: View, now: float) -> bool:
        """Return whether a member may be dropping the commit token, because a lossy node has yet to report."""
        return bool(self._loss.may_have_quorum(view, now))

    def _suspect_members(self, view: View, cause: Cause, members: Sequence[int], now: float) -> None:
        """Suspect members, whose votes the detector has found spare. The next gather fails them, and waits until they know."""
        for member in members:
            self._logger.debug("member_accused", node=member)
            if member in view.members:
                self._quarantine.suspect(view, cause, [member], now)
            self._early_gather.member_failed(member, now + view.config.consensus)
            view = view._replace(failed=view.failed | {member})

    # The gather

    def gather_began(self, view: View, reason: GatherReason, cause: MembJoin | None, token_due: float, now: float) -> list[int]:
        """Return the nodes to add to the proc set. ``view`` still shows the state that this node is leaving."""
        if not view.gathering or reason is GatherReason.CONSENSUS_TIMEOUT_EXPIRED:
            for node in self._quarantine.suspect(view, Cause.STALLED, self._sizes.suspects(view.candidates()), now):
                if node in view.members:
                    self._early_gather.member_failed(node, now + view.config.consensus)
        self._early_gather.gather_began(view, cause, token_due, now)
        self._minority.gather_began(view, self._quarantine.majority, now)
        if view.operational and self._quarantine.enforcing:
            self._sizes.begin_at(now + view.config.token + view.config.consensus)
        return self._admission.gather_began(view, token_due, now)

    def failed(self, view: View, join: MembJoin | None) -> set[int]:
        """Return the nodes to add to the failed set without waiting for them."""
        nodes = self._lists.refused(view.proc)
        nodes.update(self._quarantine.stays())
        if join is not None:
            nodes.update(self._admission.failed_by(view, join))
        return nodes

    def no_join_before(self) -> float:
        """Return the earliest time for this node's next join."""
        return self._admission.no_join_before

    def marks_joins(self, members: tuple[int, ...]) -> bool:
        """Return whether this node's joins must tell the other members that the wait of an early gather has ended."""
        return self._early_gather.marks_joins(members)

    def follow_mark(self, join: MembJoin, members: tuple[int, ...], ring_sequence: int) -> None:
        """End that wait if a member's join is so marked."""
        self._early_gather.follow_mark(join, members, ring_sequence)

    def consensus_not_before(self, members: tuple[int, ...], silent: tuple[int, ...], now: float) -> float:
        """Return the earliest time at which the ``silent`` nodes may be failed."""
        waits = self._early_gather.delays_consensus(silent, (*members, *self._admission.invited), now)
        return self._early_gather.deadline if waits else now

    def consensus_expired(self, view: View, silent: Sequence[int], now: float) -> None:
        """Record that the ``silent`` nodes have missed the consensus timeout."""
        self._admission.consensus_expired(view, silent, now)
        self._minority.consensus_expired()

    def heard(self, nodes: Collection[int]) -> set[int]:
        """Return those of the nodes from which anything has arrived since the last ring."""
        return set(nodes).difference(self._joins.never_heard(nodes))

    def delays_commit(self, now: float) -> bool:
        """Return whether the next ring must wait until a failed member has given up the old one."""
        return self._early_gather.delays_commit(now)

    # The next ring

    def committing(self, token: CommitToken) -> None:
        """Record that this commit token ends the gather."""
        self._early_gather.stop_waiting()
        self._admission.committing(token)

    def recovering(self, transitional: Iterable[int]) -> None:
        """Record which members of the next ring come from this node's ring."""
        self._quarantine.recovering(transitional)

    def installed(self, view: View, token: CommitToken, lost: Sequence[int], now: float) -> None:
        """Record the ring that ``token`` has formed. ``view`` shows the old one, which the ``lost`` nodes left unannounced."""
        shared, members = capabilities.shared(token, view.node_id), token.addresses
        supported = shared.quarantine and view.config.quarantine
        # A dropped node that is still heard asks to merge at once, and over a broken path that fails again.
        disputed = self._quarantine.enforcing and bool(self.heard(lost))
        self._admission.installed(view, token, {node: node in self._early_gather.exited for node in lost}, supported, now)
        self._sizes.begin_at(inf)
        self._early_gather.installed(shared.early_gather)
        self._distrust.forget()
        self._minority.installed()
        self._loss.installed(view.config, members, lost, shared.lossy, now)
        self._all_corosyncd = shared.corosyncd
        majority = self._quarantine.majority
        loses_quorum = majority.quorate and not majority.within_reach_of(members)
        self._merge_wait.installed(loses_quorum or disputed, view.config.consensus, now)

    def synchronized(self, members: Iterable[int]) -> None:
        """Record that the installed ring has completed its sync round."""
        self._merge_wait.round_ended()
        self._quarantine.synchronized(members)

    # Timers

    def nearest(self) -> float:
        """Return when ``expire`` is next due."""
        gather = min(self._minority.due, min(self._admission.late_answer_at, self._admission.gives_up_at))
        return min(min(self._lists.retry_at, gather), min(self._sizes.due, self._quarantine.due))

    def expire(self, view: View, now: float) -> Regather | None:
        """Run the expired timers."""
        if self._minority.due <= now and self._minority.expire(view, self._quarantine.majority):
            return self._local.give_up_ring(view)
        was_isolated = self._lists.retry_at <= now and self._lists.retry()
        if self._admission.late_answer_at <= now:
            self._admission.answer_late(view, now)
        if self._sizes.due <= now:
            for node in self._sizes.probe(view.candidates(), now):
                self._local.probe(node, SMALL_PROBE)
                self._local.probe(node, self._local.large_size(view))
        if self._quarantine.due <= now:
            self._notices.tick(view, now)
        if self._admission.gives_up_at <= now and (decision := self._admission.give_up(view)):
            return decision
        return Regather(GatherReason.INTERFACE_CHANGE) if was_isolated and view.operational else None

    def resumed(self, now: float) -> None:
        """Record that this node has been paused."""
        self._stall.restart(now)

    # Settings, the operator and the status

    def configure(self, config: TotemConfig, now: float) -> None:
        """Apply new parameters."""
        self._quarantine.set_hold_down(config.quarantine_hold)
        if not config.quarantine:
            self._quarantine.turn_off(now)
            self._pairs.forget()

    def set_nodes(self, addresses: Mapping[int, str], checked: bool) -> bool:
        """Apply a new node list, and return whether this node was isolated and must gather."""
        if addresses:
            self._quarantine.restrict(addresses)
        return self._lists.replace_list(addresses if checked else {})

    def set_votes(self, votes: Mapping[int, int], needed: int, fewest: int, quorate: bool, listed: Collection[int]) -> None:
        """Record the votes of the ``listed`` nodes, or of all if there is no list. ``Majority`` describes the arguments."""
        self._quarantine.set_majority(Majority(votes, needed, fewest, quorate))
        if listed:
            self._quarantine.restrict(listed)

    def review(self, members: Collection[int], now: float) -> None:
        """Release the nodes whose votes the members need."""
        self._quarantine.review(members, now)

    def release(self, view: View, node: int, now: float) -> None:
        """Release a node, which may be this one, on the operator's request."""
        if node == view.node_id and self._local.check is not None:
            self._local.check.waive()
        self._quarantine.release(node, Release.OPERATOR, now)

    def statuses(self, now: float) -> list[QuarantineStatus]:
        """Return this node's records, and its own status if it is quarantined or lossy."""
        return self._quarantine.statuses(now) + self._local.status(now)

    def broken_pairs(self, now: float) -> list[PairStatus]:
        """Return the known broken pairs and silent nodes."""
        return self._pairs.statuses(now)
