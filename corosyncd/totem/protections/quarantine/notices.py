"""Sends and receives the quarantine's frames on behalf of a member of the ring.

Members multicast a *notice* to announce that a node is quarantined or released. The quarantined node tests its network with
*probes*, which the members echo, and sends *reports* of how long it has passed that health check. The members release it when
that time reaches its hold-down. ``health_check`` has the quarantined node's side, and ``wire`` the frames.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Final

from corosyncd.backoff import backoff
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.protections.early_gather import EarlyGather
from corosyncd.totem.protections.node_list import NodeList
from corosyncd.totem.protections.quarantine import wire
from corosyncd.totem.protections.quarantine.decisions import Quarantine, Release
from corosyncd.totem.protections.quarantine.detectors.loss import LossDetector
from corosyncd.totem.protections.quarantine.detectors.sizes import SizeCheck
from corosyncd.totem.protections.quarantine.health_check import LocalNode
from corosyncd.totem.protections.quarantine.wire import (
    FAILING,
    LARGEST_PROBE,
    LONGEST_TICK,
    LONGEST_TIME,
    SMALL_PROBE,
    TICK,
    URGENT_TICK,
    Notice,
    Probe,
    Report,
)
from corosyncd.totem.protections.view import Cause, Regather, View
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import Reason

ANNOUNCERS: Final = 2
"""The number of members that send the periodic notices: those with the lowest ids.

One would not be enough, because the quarantined node may be unable to hear that member.
"""


@dataclass(slots=True, eq=False)
class Notices:
    """Sends and receives notices, probes and reports. Notices about this node are passed to ``LocalNode``."""

    _quarantine: Quarantine
    _local: LocalNode
    _loss: LossDetector
    _sizes: SizeCheck
    _early_gather: EarlyGather
    _node_list: NodeList
    _effects: EffectQueue
    _statistics: Statistics

    def tick(self, view: View, now: float) -> None:
        """Release the nodes that are due for a trial, send notices and probes, and schedule the next tick.

        Ticks are TICK seconds apart, and slow to LONGEST_TICK while the quarantined nodes are silent. They start at URGENT_TICK
        for a lossy node that may still have quorum, because it loses many notices and must leave its ring promptly.
        """
        quarantine = self._quarantine
        quarantine.expire(now)
        self._announce(view, now)
        self._local.tick(view, now)
        due = now + TICK if quarantine.released else inf
        urgent = self._loss.may_have_quorum(view, now)
        for node, stay in sorted(quarantine.stays().items()):
            if quarantine.enforcing:  # An echo shows that the node is alive, and worth waiting for if its vote is needed.
                self._local.probe(node, SMALL_PROBE)
            due = min(due, now + backoff(TICK, now - max(stay.began, stay.answered_at), LONGEST_TICK))
            if node in urgent:
                due = min(due, now + backoff(URGENT_TICK, now - stay.began, TICK))
        quarantine.wake_at(min(due, self._local.hurry(view, now)))

    def _announce(self, view: View, now: float) -> None:
        """Send the notices that are due.

        The announcers multicast them at every tick. The other members multicast one per ring, announce releases, and notify a
        lossy node directly while it may still have quorum.
        """
        quarantine = self._quarantine
        members = tuple(node for node in view.members if not quarantine.has(node))
        regular = view.node_id in members[:ANNOUNCERS]
        for node in quarantine.announcements(regular):
            self._effects.multicast([self._encode(view, node, members)])
        if not regular:
            for node in sorted(self._loss.may_have_quorum(view, now)):  # Its links to the announcers may be down.
                self._effects.unicast(node, self._encode(view, node, members))

    def _encode(self, view: View, node: int, members: tuple[int, ...]) -> bytes:
        """Encode a notice that ``node`` is quarantined or, if it no longer is, that it has been released."""
        facts = (False, Cause.DEPARTED, 0, 0, 0.0)
        if (stay := self._quarantine.stay_of(node)) is not None:
            record = self._quarantine.records[node]
            facts = (True, record.cause, record.peer, record.faults, stay.hold_down)
        return wire.encode(Notice(view.node_id, view.installed_sequence, node, *facts, members))

    def receive(self, view: View, content: bytes, stale: bool, now: float) -> Regather | None:
        """Process a notice, probe or report, and return the decision to form a new ring if it causes one.

        A frame must come from its sender's listed address, if the source is known. The exception is a lossy node's report that
        a member has forwarded, which only shows that the node has left the ring.

        ``stale`` means that the frame was queued during a long pause of this process. Stale notices are dropped.
        """
        frame = wire.decode(content)
        sender, nodes = frame.sender, self._node_list
        forwarded = nodes.source != sender and (nodes.source in view.members or sender == view.node_id)
        if isinstance(frame, Report) and forwarded:
            if self._awaits(view, sender):
                self._early_gather.member_left(sender)
        elif sender in (0, view.node_id) or nodes.source not in (0, sender) or nodes.lacks((sender,)):
            self._statistics.drop(Reason.NODE_LIST)
        elif isinstance(frame, Probe):
            self._probe(view, frame, now)
        elif isinstance(frame, Report):
            self._report(view, frame, now)
        elif stale:
            self._statistics.drop(Reason.STALE_JOIN)
        elif frame.node == view.node_id:
            return self._local.notice(view, frame, now)
        else:
            self._notice(view, frame, now)
        return None

    def _awaits(self, view: View, node: int) -> bool:
        """Return whether ``node`` is a member that is quarantined for loss. The next ring waits for it to report that it left."""
        return node in view.members and self._quarantine.has(node, Cause.LOSSY)

    def _probe(self, view: View, probe: Probe, now: float) -> None:
        """Echo a probe, or record an echo.

        An echo counts towards this node's own health check if one is running. Otherwise it shows that its sender is reachable
        with packets of that size.
        """
        if not probe.echo:
            self._effects.unicast(probe.sender, wire.encode(Probe(view.node_id, True, min(probe.size, LARGEST_PROBE))))
        elif not self._local.echoed(view, probe, now):
            self._quarantine.echoed(probe.sender, now)
            self._sizes.echoed(probe.sender, probe.size > SMALL_PROBE)

    def _report(self, view: View, report: Report, now: float) -> None:
        """Pass a node's health report to the quarantine, which may release the node.

        A lossy node reports only after it has left the ring, so its report also ends the wait for it, and is forwarded to the
        other members. The report counts as failing until the node's link is clean, because the health check tolerates loss.
        That does not apply to LONGEST_TIME, which means that the operator has released the node.
        """
        if self._node_list.source == report.sender and self._awaits(view, report.sender):
            self._effects.multicast([wire.encode(report)])  # Its link to a member that waits for this may be down.
        if self._quarantine.has(report.sender, Cause.LOSSY):
            self._early_gather.member_left(report.sender)
            if not self._loss.is_clean(view, report.sender) and report.healthy != LONGEST_TIME:
                report = report._replace(healthy=FAILING)
        self._quarantine.reported(report, now)

    def _notice(self, view: View, notice: Notice, now: float) -> None:
        """Quarantine or release another node, as a member's notice says.

        Only notices from the installed ring count, and none from a failed member. A release is followed only in OPERATIONAL,
        and a quarantine only if the node is not a candidate for the next ring.
        """
        node = notice.node
        if notice.sender not in view.members or notice.sender in view.failed or self._node_list.lacks((node,)):
            return
        if notice.ring_sequence != view.installed_sequence or not node:
            return
        if not notice.quarantined and view.operational:
            self._quarantine.release(node, Release.PROPOSED, now, notice.sender)
        elif notice.quarantined and node not in view.candidates():
            self._quarantine.adopt(notice, now, operational=view.operational)
