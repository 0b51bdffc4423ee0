"""The quarantine's own traffic: the members' notices and probes, and a quarantined node's probes and reports.

See docs/internals/quarantine.md.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Final

from corosyncd.backoff import backoff
from corosyncd.totem.effects import EffectQueue, Silence
from corosyncd.totem.events import GatherReason
from corosyncd.totem.guards import health_wire
from corosyncd.totem.guards.connectivity import Suspicions
from corosyncd.totem.guards.early_gather import EarlyGather
from corosyncd.totem.guards.health_check import LARGEST_PROBE, NOTICE_LIFETIME, TICK, HealthCheck
from corosyncd.totem.guards.health_wire import FAILING, LONGEST_TIME, Cause, Notice, Probe, Report
from corosyncd.totem.guards.lossy import LossyNodes
from corosyncd.totem.guards.node_list import NodeList
from corosyncd.totem.guards.quarantine import Quarantine, QuarantineStatus, Record, Release
from corosyncd.totem.guards.size_check import SizeCheck
from corosyncd.totem.guards.view import Regather, View
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import Reason

ANNOUNCERS: Final = 2
"""Number of members (those with the lowest ids) that send the periodic notices. A quarantined node may not hear a single one."""
URGENT_TICK: Final = 0.025
"""Seconds between the first notices, and between the first reports, while a lossy node is leaving."""
LONGEST_TICK: Final = NOTICE_LIFETIME / 3
"""Seconds between the notices and probes for a node that has long been silent."""
SMALL_PROBE: Final = 32
ONE_PACKET: Final = 1200
"""A probe size that knet does not fragment on Ethernet."""


@dataclass(slots=True, eq=False)
class Health:
    """Sends and answers the health frames."""

    _node_id: int
    _quarantine: Quarantine
    _lossy: LossyNodes
    _suspicions: Suspicions
    _early_gather: EarlyGather
    _node_list: NodeList
    _effects: EffectQueue
    _statistics: Statistics
    _started_at: float
    check: HealthCheck | None = None
    """Present while this node is quarantined."""
    noticed_at: float = -inf
    """When this node was last told that it is quarantined. An outage ends ``check``, but only a readmission resets this."""
    size_check: SizeCheck = field(init=False)
    size_check_at: float = field(init=False)

    def __post_init__(self) -> None:
        self.schedule_size_check(inf)

    @property
    def parked(self) -> bool:
        """Whether this node withholds its multicasts."""
        return Silence.QUARANTINE in self._effects.silenced

    def receive(self, view: View, content: bytes, stale: bool, now: float) -> Regather | None:
        """Process a health frame. It is ``stale`` if it was queued during a long pause."""
        frame = health_wire.decode(content)
        sender, nodes = frame.sender, self._node_list
        forwarded = nodes.source != sender and (nodes.source in view.members or sender == self._node_id)
        if isinstance(frame, Report) and forwarded:
            if self._awaits(view, sender):
                self._early_gather.gave_up(sender)
        elif sender in (0, self._node_id) or nodes.source not in (0, sender) or nodes.lacks((sender,)):
            self._statistics.drop(Reason.NODE_LIST)
        elif isinstance(frame, Probe):
            self._probe(view, frame, now)
        elif isinstance(frame, Report):
            self._reported(view, frame, now)
        elif stale:
            self._statistics.drop(Reason.STALE_JOIN)
        elif frame.node == self._node_id:
            return self._own_notice(view, frame, now)
        else:
            self._notice(view, frame, now)
        return None

    # On the ring's members

    def tick(self, view: View, now: float) -> None:
        """Send the notices and probes that are due, and expire holds."""
        quarantine = self._quarantine
        quarantine.expire(now)
        self._announce(view, now)
        self._check_health(view, now)
        held = sorted(quarantine.held())
        for node in held if quarantine.enforcing else ():
            self._send_probe(node, SMALL_PROBE)  # The echo shows whether to wait for the node if its vote is needed.
        due = now + TICK if quarantine.released else inf
        leaving = self._lossy.leaving(view, now)
        for node in held:
            record = quarantine.records[node]
            due = min(due, now + backoff(TICK, now - max(record.held_at, record.answered_at), LONGEST_TICK))
            if node in leaving:
                due = min(due, now + backoff(URGENT_TICK, now - record.held_at, TICK))
        check = self.check
        if check is not None and check.notice.cause is Cause.LOSSY and check.ticks * TICK < view.config.consensus:
            self._report(view, check, now)
            due = min(due, now + backoff(URGENT_TICK, (check.ticks - 1) * TICK))
        quarantine.wake_at(due if check is None else min(due, check.due))

    def schedule_size_check(self, at: float) -> None:
        """Forget earlier probes, and begin to probe the candidates at this time."""
        self.size_check, self.size_check_at = SizeCheck(self._node_id), at

    def check_sizes(self, view: View, now: float) -> None:
        """Probe the candidates, because no ring has formed within the timeouts."""
        self.size_check_at = now + backoff(TICK, self.size_check.surplus() * TICK, LONGEST_TICK)
        for node in self.size_check.probe(view.candidates()):
            self._send_probe(node, SMALL_PROBE)
            self._send_probe(node, self._large_probe_size(view))

    def _announce(self, view: View, now: float) -> None:
        quarantine = self._quarantine
        members = tuple(node for node in view.members if not quarantine.holds(node))
        regular = self._node_id in members[:ANNOUNCERS]
        for node, record in quarantine.announcements(regular=regular):
            self._effects.multicast([self._encode_notice(view, node, record, members)])
        if quarantine.enforcing and not regular:
            for node in sorted(self._lossy.leaving(view, now)):  # Its links to the announcers may be down.
                self._effects.unicast(node, self._encode_notice(view, node, quarantine.records[node], members))

    def _encode_notice(self, view: View, node: int, record: Record, members: tuple[int, ...]) -> bytes:
        facts = (record.held, record.cause, record.peer, record.faults, record.hold)
        return health_wire.encode(Notice(self._node_id, view.installed_sequence, node, *facts, members))

    def _awaits(self, view: View, node: int) -> bool:
        """Return whether the next ring waits for this lossy member's report."""
        return node in view.members and self._quarantine.holds_for_loss(node)

    def _reported(self, view: View, report: Report, now: float) -> None:
        """The health check tolerates loss, so a node that is held for loss must also have a clean link."""
        if self._node_list.source == report.sender and self._awaits(view, report.sender):
            self._effects.multicast([health_wire.encode(report)])  # Its link to a member that waits for this may be down.
        if self._quarantine.holds_for_loss(report.sender):
            self._early_gather.gave_up(report.sender)
            if not self._lossy.is_clean(view, report.sender) and report.healthy != LONGEST_TIME:
                report = report._replace(healthy=FAILING)
        self._quarantine.reported(report, now)

    def _notice(self, view: View, notice: Notice, now: float) -> None:
        """Apply a member's notice that another node is held or released, unless it is a candidate for the next ring."""
        node = notice.node
        if notice.sender not in view.members or notice.sender in view.failed or self._node_list.lacks((node,)):
            return
        if notice.ring_sequence != view.installed_sequence or not node:
            return
        if not notice.held and view.operational:
            self._quarantine.release(node, Release.PROPOSED, now, notice.sender)
        elif notice.held and node not in view.candidates():
            self._quarantine.adopt(notice, now, settled=view.operational)

    def release(self, node: int, now: float) -> None:
        """Release a node, which may be this one, on the operator's request."""
        if node == self._node_id and self.check is not None:
            self.check.waive()
        self._quarantine.release(node, Release.OPERATOR, now)

    def statuses(self, now: float) -> list[QuarantineStatus]:
        """Return this node's quarantine records, plus its own status if it is quarantined or lossy."""
        found, check = self._quarantine.statuses(now), self.check
        if check is None and self._lossy.own_port_is_lossy:
            found.append(QuarantineStatus(self._node_id, False, Cause.LOSSY, 0, 0, 0.0, FAILING, 0.0))
        if check is not None:
            notice = check.notice
            healthy = min(self._healthy(check, now), notice.hold)
            left = notice.hold - max(healthy, 0.0)
            found.append(
                QuarantineStatus(self._node_id, True, notice.cause, notice.peer, notice.faults, notice.hold, healthy, left)
            )
        return found

    # On the quarantined node

    def readmitted_by(self, nodes: Iterable[int], now: float) -> bool:
        """End the health check if any of these nodes, which have accepted this one, was holding it. Return whether it ended."""
        if self.check is None or set(nodes).isdisjoint(self.check.notice.members):
            return False
        if self.parked:
            self._suspicions.forget()  # Nodes heard before the quarantine may have failed since.
        self.check, self.noticed_at = None, -inf
        self._effects.silence(Silence.QUARANTINE, False)
        self._effects.logger.throttled(now).notice("local_node_readmitted", node=self._node_id)
        return True

    def _own_notice(self, view: View, notice: Notice, now: float) -> Regather | None:
        members = view.members
        send_joins = Regather(GatherReason.QUARANTINE) if view.operational else None
        if not notice.held:  # Without a join, the members would wait for a merge detect.
            return send_joins if self.readmitted_by([notice.sender], now) else None
        sequence = view.installed_sequence
        if notice.sender in members:
            outdated = notice.ring_sequence < sequence
        else:
            outdated = notice.ring_sequence <= sequence and self._quarantine.majority.held_by(members)
        if outdated or not view.config.quarantine or not notice.members or self._node_id in notice.members:
            return None
        if self._node_list.lacks(notice.members):
            return None
        if self.check is None:
            self.check = HealthCheck(notice, now)
            self._quarantine.wake_at(now)
            self._effects.logger.throttled(now).warning(
                "local_node_quarantined",
                node=self._node_id,
                by=notice.sender,
                cause=notice.cause.name.lower(),
                peer=notice.peer,
                seconds=notice.hold,
            )
        self.check.renew(notice)
        self.noticed_at = now
        # The members wait until a lossy node has left. But an accuser that is lossy itself may not speak for them.
        leaves = notice.cause is Cause.LOSSY and not self._lossy.stands_out(view, notice.sender)
        if notice.sender in members and notice.ring_sequence == sequence and not leaves:
            return send_joins  # The members are still gathering, and wait for this node's join.
        return self._give_up_ring(view) if len(members) > 1 else None

    def _give_up_ring(self, view: View) -> Regather | None:
        """Form a ring of one immediately, which ends this node's quorum: the members have continued, and ignore its joins.

        Other non-members are left too. Otherwise this node would propose them after its readmission, although they may be held.
        """
        others = [node for node in view.candidates() if node != self._node_id]
        for node in others:
            self._effects.logger.debug("outsider_excluded", node=node)
        self._early_gather.drop_accusations()
        return Regather(GatherReason.QUARANTINE, tuple(others)) if others else None

    def _check_health(self, view: View, now: float) -> None:
        check = self.check
        if check is not None and now - self.noticed_at > NOTICE_LIFETIME:
            check = self.check = None
        # Alone, it stops multicasting, so that a newly started node that is unaware of the quarantine cannot propose it.
        self._effects.silence(Silence.QUARANTINE, check is not None and len(view.proc) == 1)
        if check is None or now < check.due:
            return
        if check.blocked(now):
            self._effects.logger.throttled(now).warning(
                "health_check_blocked", peer=check.target, size=self._large_probe_size(view)
            )
        check.tick(now)
        self._report(view, check, now)
        self._send_probe(check.target, SMALL_PROBE)
        if check.ticks % 2:
            self._send_probe(check.target, self._large_probe_size(view))

    def _probe(self, view: View, probe: Probe, now: float) -> None:
        check = self.check
        if not probe.echo:
            self._effects.unicast(probe.sender, health_wire.encode(Probe(self._node_id, True, min(probe.size, LARGEST_PROBE))))
        elif check is None:
            self._quarantine.echoed(probe.sender, now)
            self.size_check.echoed(probe.sender, probe.size > SMALL_PROBE)
        else:
            failing = check.healthy(now) == FAILING
            if check.echoed(probe.sender, probe.size > SMALL_PROBE, now):
                self._send_probe(check.target, self._large_probe_size(view))
            elif failing and check.healthy(now) != FAILING:
                self._report(view, check, now)

    def _healthy(self, check: HealthCheck, now: float) -> float:
        """Any member can readmit this node, so it must tell them if it still loses packets to another."""
        lossy = check.notice.cause is Cause.LOSSY and not self._lossy.losing().isdisjoint(check.notice.members)
        return FAILING if lossy and not check.waived else check.healthy(now)

    def _report(self, view: View, check: HealthCheck, now: float) -> None:
        alone = len(view.members) == 1 and (view.operational or view.gathering)
        if check.notice.cause is Cause.LOSSY and not alone:
            return  # The members would conclude that this node has left their ring.
        self._effects.broadcast(health_wire.encode(Report(self._node_id, now - self._started_at, self._healthy(check, now))))

    def _send_probe(self, target: int, size: int) -> None:
        self._effects.unicast(target, health_wire.encode(Probe(self._node_id, False, size)))

    def _large_probe_size(self, view: View) -> int:
        """Return the size of a large probe. Fragments multiply packet loss, so they are used only if the MTU is in doubt."""
        mtu_in_doubt = self.check is None or self.check.notice.cause is Cause.STALLED
        return min(view.config.full_frame_size, LARGEST_PROBE if mtu_in_doubt else ONE_PACKET)
