"""The quarantined node's part: it leaves its ring, checks its paths to the members, and reports the result.

It sends a small and a full-size probe to one member at a time, and moves to the next member when the full-size probe is echoed.
Small probes detect outages, pauses and heavy loss. Full-size probes need only succeed occasionally, so ordinary loss does not
fail the check.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from math import inf
from typing import Final

from corosyncd.backoff import backoff
from corosyncd.totem.effects import EffectQueue, Silence
from corosyncd.totem.events import GatherReason
from corosyncd.totem.protections.early_gather import EarlyGather
from corosyncd.totem.protections.node_list import NodeList
from corosyncd.totem.protections.quarantine import wire
from corosyncd.totem.protections.quarantine.decisions import Quarantine
from corosyncd.totem.protections.quarantine.detectors.joins import JoinLog
from corosyncd.totem.protections.quarantine.detectors.loss import LossDetector
from corosyncd.totem.protections.quarantine.wire import (
    FAILING,
    LARGEST_PROBE,
    NOTICE_LIFETIME,
    SMALL_PROBE,
    TICK,
    URGENT_TICK,
    Notice,
    Probe,
    Report,
)
from corosyncd.totem.protections.view import Cause, QuarantineStatus, Regather, View

SMALL_ECHOES: Final = 3
SMALL_WINDOW: Final = 2.0
"""The check fails if fewer than SMALL_ECHOES small probes are echoed in this many seconds."""
LARGE_WINDOW: Final = 6.0
"""The check fails if no full-size probe is echoed for this many seconds."""
ONE_PACKET: Final = 1200
"""A probe size that knet does not fragment on Ethernet."""


class HealthCheck:
    """One health check, which runs from the first quarantine notice until the notices stop."""

    def __init__(self, notice: Notice, now: float) -> None:
        self.notice = notice
        self.due = now
        self.ticks = 0
        self.waived = False
        """Whether the operator has released this node."""
        self._turn = 0
        self._small: deque[float] = deque([-inf] * SMALL_ECHOES, maxlen=SMALL_ECHOES)
        self._began = self._large_at = now
        self._exchanges = 0
        self._passed_at = inf

    @property
    def target(self) -> int:
        """The member to probe."""
        return self.notice.members[self._turn % len(self.notice.members)]

    def renew(self, notice: Notice) -> None:
        """Follow the latest notice."""
        self.notice = notice

    def waive(self) -> None:
        """Pass the check on the operator's request."""
        self.waived = True

    def healthy(self, now: float) -> float:
        """Return the seconds for which the check has been passing, or FAILING."""
        return inf if self.waived else FAILING if self._passed_at == inf else now - self._passed_at

    def blocked(self, now: float) -> bool:
        """Return whether ``target`` echoes only small probes."""
        return now - self._small[0] <= SMALL_WINDOW and now - self._large_at > LARGE_WINDOW

    def tick(self, now: float) -> None:
        """Schedule the next tick, and restart the check if echoes are missing."""
        self.due = now + TICK
        self.ticks += 1
        if now - max(self._small[0], self._began) > SMALL_WINDOW or now - self._large_at > LARGE_WINDOW:
            self._began = self._large_at = now
            self._exchanges = 0
            self._passed_at = inf

    def echoed(self, node: int, large: bool, now: float) -> bool:
        """Record an echo; return whether to send the next full-size probe immediately, which is done until the check passes."""
        if not large:
            self._small.append(now)
            return False
        if node != self.target:
            return False
        self._turn += 1
        self._exchanges += 1
        self._large_at = now
        if self._passed_at == inf and self._exchanges >= len(self.notice.members):
            self._passed_at = now
        return self._passed_at == inf


@dataclass(slots=True, eq=False)
class LocalNode:
    """Follows the notices about this node."""

    _node_id: int
    _quarantine: Quarantine
    _loss: LossDetector
    _joins: JoinLog
    _early_gather: EarlyGather
    _node_list: NodeList
    _effects: EffectQueue
    _started_at: float
    check: HealthCheck | None = None
    """Present while this node is quarantined."""
    noticed_at: float = -inf
    """When this node was last told that it is quarantined. An outage ends ``check``, but only a readmission resets this."""

    @property
    def parked(self) -> bool:
        """Whether this node withholds its multicasts."""
        return Silence.QUARANTINE in self._effects.silenced

    def notice(self, view: View, notice: Notice, now: float) -> Regather | None:
        """Process a notice that this node is quarantined or released."""
        members, sequence = view.members, view.installed_sequence
        send_joins = Regather(GatherReason.QUARANTINE) if view.operational else None
        if not notice.quarantined:  # Without a join, the members would wait for a merge detect.
            return send_joins if self.readmitted_by([notice.sender], now) else None
        if notice.sender in members:
            outdated = notice.ring_sequence < sequence
        else:
            outdated = notice.ring_sequence <= sequence and self._quarantine.majority.formed_by(members)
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
                seconds=notice.hold_down,
            )
        self.check.renew(notice)
        self.noticed_at = now
        # The members wait until a lossy node has left. But a sender that is lossy itself may not speak for them.
        leaves = notice.cause is Cause.LOSSY and not self._loss.stands_out(view, notice.sender)
        if notice.sender in members and notice.ring_sequence == sequence and not leaves:
            return send_joins  # The members are still gathering, and wait for this node's join.
        return self.give_up_ring(view) if len(members) > 1 else None

    def give_up_ring(self, view: View) -> Regather | None:
        """Form a ring of one immediately, which ends this node's quorum: the members have continued, and ignore its joins.

        Other non-members are left too. This node would otherwise propose them after its release, though they may be quarantined.
        """
        others = [node for node in view.candidates() if node != self._node_id]
        for node in others:
            self._effects.logger.debug("outsider_excluded", node=node)
        self._early_gather.stop_waiting()
        return Regather(GatherReason.QUARANTINE, tuple(others)) if others else None

    def readmitted_by(self, nodes: Iterable[int], now: float) -> bool:
        """End the check if any of these nodes, which have accepted this one, had quarantined it. Return whether it ended."""
        if self.check is None or set(nodes).isdisjoint(self.check.notice.members):
            return False
        if self.parked:
            self._joins.forget()  # Nodes heard before the quarantine may have failed since.
        self.check, self.noticed_at = None, -inf
        self._effects.silence(Silence.QUARANTINE, False)
        self._effects.logger.throttled(now).notice("local_node_readmitted", node=self._node_id)
        return True

    def tick(self, view: View, now: float) -> None:
        """Send the report and the probes that are due."""
        if now - self.noticed_at > NOTICE_LIFETIME:
            self.check = None
        check = self.check
        # Alone, it stops multicasting, so that a newly started node that is unaware of the quarantine cannot propose it.
        self._effects.silence(Silence.QUARANTINE, check is not None and len(view.proc) == 1)
        if check is None or now < check.due:
            return
        if check.blocked(now):
            self._effects.logger.throttled(now).warning("health_check_blocked", peer=check.target, size=self.large_size(view))
        check.tick(now)
        self._report(view, check, now)
        self.probe(check.target, SMALL_PROBE)
        if check.ticks % 2:
            self.probe(check.target, self.large_size(view))

    def hurry(self, view: View, now: float) -> float:
        """Send an extra report while the members may be waiting for this lossy node. Return when the next tick is due."""
        check = self.check
        if check is None:
            return inf
        if check.notice.cause is not Cause.LOSSY or check.ticks * TICK >= view.config.consensus:
            return check.due
        self._report(view, check, now)
        return min(check.due, now + backoff(URGENT_TICK, (check.ticks - 1) * TICK))

    def echoed(self, view: View, echo: Probe, now: float) -> bool:
        """Count an echo towards the check; return False if none is running."""
        check = self.check
        if check is None:
            return False
        failing = check.healthy(now) == FAILING
        if check.echoed(echo.sender, echo.size > SMALL_PROBE, now):
            self.probe(check.target, self.large_size(view))
        elif failing and check.healthy(now) != FAILING:
            self._report(view, check, now)
        return True

    def status(self, now: float) -> list[QuarantineStatus]:
        """Return this node's own status, if it is quarantined or lossy."""
        if self.check is None:
            lossy = QuarantineStatus(self._node_id, False, Cause.LOSSY, 0, 0, 0.0, FAILING, 0.0)
            return [lossy] if self._loss.own_port_is_lossy else []
        notice = self.check.notice
        healthy = min(self._healthy(self.check, now), notice.hold_down)
        left = notice.hold_down - max(healthy, 0.0)
        return [QuarantineStatus(self._node_id, True, notice.cause, notice.peer, notice.faults, notice.hold_down, healthy, left)]

    def _healthy(self, check: HealthCheck, now: float) -> float:
        """Any member can readmit this node, so it must tell them if it still loses packets to another."""
        lossy = check.notice.cause is Cause.LOSSY and not self._loss.losing().isdisjoint(check.notice.members)
        return FAILING if lossy and not check.waived else check.healthy(now)

    def _report(self, view: View, check: HealthCheck, now: float) -> None:
        alone = len(view.members) == 1 and (view.operational or view.gathering)
        if check.notice.cause is Cause.LOSSY and not alone:
            return  # The members would conclude that this node has left their ring.
        self._effects.broadcast(wire.encode(Report(self._node_id, now - self._started_at, self._healthy(check, now))))

    def probe(self, target: int, size: int) -> None:
        """Ask a node for an echo of this many bytes."""
        self._effects.unicast(target, wire.encode(Probe(self._node_id, False, size)))

    def large_size(self, view: View) -> int:
        """Return the size of a large probe. Fragments multiply packet loss, so they are used only if the MTU is in doubt."""
        mtu_in_doubt = self.check is None or self.check.notice.cause is Cause.STALLED
        return min(view.config.full_frame_size, LARGEST_PROBE if mtu_in_doubt else ONE_PACKET)
