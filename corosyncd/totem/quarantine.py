"""Decides which nodes are kept out of the ring, and for how long. See docs/internals/quarantine.md.

Each disruption is a *fault* of one node, and all kinds are counted in one record. A node is *held* (kept out of the ring) if it
repeats a fault soon after rejoining, or if no ring can be formed with it. It returns once it has passed the health check for the
*hold-down* time. A node that cannot run the check is readmitted periodically for a *trial*. Any member can end a hold on all
members by proposing the node, so if the members disagree, the ring behaves as it does in Corosync.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from math import inf
from typing import Final, NamedTuple

from corosyncd.log.api import Logger
from corosyncd.totem.health_check import NOTICE_LIFETIME
from corosyncd.totem.health_wire import FAILING, LONGEST_TIME, Cause, Notice, Report
from corosyncd.totem.timers import Timers
from corosyncd.totem.wire import MAXIMUM_NODES

FIRST_HOLD: Final = 30.0
"""The shortest hold-down in seconds; also the delay before a node that cannot run the health check is readmitted on trial."""
MEMORY: Final = 600.0
"""Seconds after which an absent node is forgotten, and the longest time between two trial readmissions."""
STALL_BUDGET: Final = 10.0
"""Total seconds for which a node may stall the ring before it is evicted. Eviction is costly: the node is usually fenced."""
REFUSALS: Final = 2
"""Number of failed attempts to join after which a node is quarantined. A single failure is an ordinary race between joins."""
RELEASE_NOTICE: Final = 1.0
"""Seconds for which a release is announced. During this time, other members' notices do not renew the hold."""
REPORT_DELAY: Final = 1.0
"""Seconds by which a health report may be delayed or reordered."""
BLOCKING: Final = (Cause.UNREACHABLE, Cause.SILENT)
"""Causes that prevent a node from joining a ring anyway, so that quarantining it never costs a vote."""


class Release(StrEnum):
    """The reason why a node was released from quarantine."""

    HEALTHY = "it has passed the health check"
    NEEDED = "its vote is needed"
    UNSUPPORTED = "not every member applies hold-downs"
    PROPOSED = "another member has admitted it"
    ANSWERED = "it responds again"
    PEER_GONE = "the node that cannot reach it has left"
    TRIAL = "it gets another trial"
    OPERATOR = "the operator has released it"


@dataclass(slots=True)
class Record:
    """One node's recent faults and its quarantine state."""

    cause: Cause
    peer: int = 0
    faults: int = 0
    fault_at: float = -inf
    fault_ring: int = -1
    """The number of rings installed at the last fault, so that an incident detected in several ways counts once."""
    alive_at: float = -inf
    """When the ring that the node last disrupted was installed. A daemon that started later was restarted after the fault."""
    restarted: bool = False
    """Whether a restart (as after fencing) has already cleared the node's hold-down. Only the first restart does so."""
    back_since: float = inf
    """When the node was readmitted after its last fault."""
    stalled: float = 0.0
    """Total seconds for which the node has stalled the ring, excluding the stall that began at ``stall_began``."""
    stall_began: float = inf
    refusals: int = 0
    """Consecutive rings that formed without the node although it was proposed."""
    hold: float = 0.0
    """The hold-down: seconds for which the node must pass the health check."""
    held: bool = False
    settled: bool = False
    """Whether a ring has been installed without the node. Until then, joins that propose it are assumed to predate the hold."""
    held_at: float = -inf
    released_at: float = -inf
    backoff: float = 0.0
    """Seconds from ``held_at`` until the node is readmitted on trial, if it cannot run the health check."""
    healthy: float = FAILING
    reported_at: float = -inf
    passed_at: float = -inf
    """When the node last passed the health check. Its current result is less reliable: a member's failure also fails the check.
    """
    heard_at: float = -inf
    asking_since: float = inf
    """When the held node began to send joins that propose the local node, without also sending health reports."""
    exited: bool = False
    """Whether the node's last fault was a crash with an exit notice, which does not stall the ring."""
    evict_at: float = inf
    announce: bool = False
    """Whether this member must send a notice about the node, even if other members send the periodic notices."""


class QuarantineStatus(NamedTuple):
    """A quarantine record for display. Times are in seconds."""

    node: int
    held: bool
    cause: Cause
    peer: int
    faults: int
    hold: float
    healthy: float
    left: float


@dataclass(slots=True)
class Majority:
    """The votes, as the quorum service last reported them."""

    votes: Mapping[int, int] = field(default_factory=dict)
    needed: int = 0
    """More than half of the expected votes; 0 while this node is not quorate."""

    def held_by(self, nodes: Collection[int]) -> bool:
        """Return whether these nodes hold a strict majority, without a tie-breaker or a quorum device."""
        own = sum(self.votes.get(node, 0) for node in nodes)
        return 0 < self.needed <= own and 2 * own > sum(self.votes.values())

    def spares(self, node: int) -> bool:
        """Return whether the other nodes can be quorate without ``node``."""
        return sum(votes for other, votes in self.votes.items() if other != node) >= self.needed


class Quarantine:
    """One node's quarantine records for its peers."""

    def __init__(self, longest_hold: float, timers: Timers, logger: Logger) -> None:
        """Limit hold-downs to ``longest_hold`` seconds, after which a readmitted node's faults are also forgotten."""
        self.longest_hold = longest_hold
        self.majority = Majority()
        self.records: dict[int, Record] = {}
        self.released: dict[int, float] = {}
        """Nodes whose release is being announced, and until when."""
        self.supported = False
        """Whether every member of the installed ring applies hold-downs."""
        self.testable: set[int] = set()
        """Nodes that are known to respond to roll calls and quarantine notices."""
        self.enforcing = False
        """Whether hold-downs apply: they are supported, and the ring has a majority without the held nodes."""
        self._timers = timers
        self._logger = logger
        self._rings = 0
        self._installed_at = -inf

    def holds(self, node: int) -> bool:
        """Return whether the node is held out of the ring."""
        return node in self.records and self.records[node].held

    def held(self) -> set[int]:
        """Return the nodes that are held out of the ring."""
        return {node for node, record in self.records.items() if record.held}

    def can_exclude(self, nodes: Iterable[int], members: Iterable[int]) -> bool:
        """Return whether hold-downs apply, and the members have a majority without these nodes."""
        return self.enforcing and self.majority.held_by(set(members).difference(nodes))

    # Recording of faults

    def fault(self, node: int, cause: Cause, now: float, *, again: bool = False) -> Record:
        """Count a fault, once per ring unless ``again`` is set. A fault after a readmission lengthens the hold-down."""
        self._forget(now)
        record = self.records.setdefault(node, Record(cause))
        if record.fault_ring == self._rings and not again:
            if cause is not Cause.DEPARTED:
                record.cause = cause
            return record
        if self.enforcing and record.back_since != inf:
            # Make the hold-down longer than the node's last healthy period, or it would be readmitted in time for its next fault.
            record.hold = min(max(FIRST_HOLD, 2 * record.hold, 2 * (now - record.back_since)), self.longest_hold)
        record.cause, record.peer, record.back_since, record.exited = cause, 0, inf, False
        record.faults += 1
        record.fault_at, record.fault_ring, record.alive_at = now, self._rings, self._installed_at
        return record

    def lost_token(self, nodes: Iterable[int], began: float, now: float) -> None:
        """Record that these nodes have stalled the ring since ``began``; hold those that have used up their stall budget."""
        for node in nodes:
            # A roll call may already have counted a fault for this outage.
            counted = node in self.records and self.records[node].fault_at >= began
            record = self.fault(node, Cause.UNRESPONSIVE, now, again=not counted)
            record.stall_began, record.back_since = min(record.stall_began, began), inf
            if record.faults > 1 and record.stalled + now - record.stall_began >= STALL_BUDGET:
                self.confine(node, now)

    def lossy(self, members: Iterable[int], now: float) -> None:
        """Count a fault for members that delayed the token and are still losing packets; evict repeat offenders."""
        for node in members:
            record = self.fault(node, Cause.UNRESPONSIVE, now, again=True)
            record.back_since = now
            if record.hold:
                record.evict_at = now
                self._wake(now)

    def unanswered(self, node: int, now: float) -> Record | None:
        """Count a consensus timeout against a node that is still transmitting; return its record if it is now quarantined."""
        record = self.fault(node, Cause.SILENT, now)
        return self.confine(node, now) if record.faults > 1 and not record.held else None

    def unreachable(self, node: int, peer: int, now: float) -> Record:
        """Quarantine a node that cannot share a ring with ``peer``, and clear the peer's faults, since it is not to blame."""
        if not self.holds(node):
            self.fault(node, Cause.UNREACHABLE, now).peer = peer
            self.confine(node, now)
        if peer in self.records and self.records[peer].cause not in BLOCKING:
            self.release(peer, Release.TRIAL, now)
            del self.records[peer]
        return self.records[node]

    def refused(self, nodes: Iterable[int], now: float) -> None:
        """Record that a ring formed without these candidates. Hold those that keep causing gathers."""
        for node in self.testable.intersection(nodes, self.records) if self.enforcing else ():
            record = self.records[node]
            record.refusals += 1
            # The node passed the health check but again failed to join, so require it to pass for longer.
            if record.refusals > REFUSALS and not record.held:
                record.hold = min(max(2 * record.hold, RELEASE_NOTICE), self.longest_hold)
            if record.refusals >= REFUSALS:
                self.confine(node, now)

    def installed(self, members: Collection[int], departed: Mapping[int, bool], supported: bool, now: float) -> None:
        """Update the records for a new ring.

        ``departed`` maps the nodes that had failed, and may have rejoined since, to whether they sent an exit notice.
        """
        self.supported = supported
        self.testable = self.testable.union(members) if supported else self.testable.difference(members)
        self.review(members, now)
        for node in departed if self.enforcing else ():
            record = self.fault(node, Cause.DEPARTED, now)
            record.exited = departed[node]
            if record.hold and node in members:
                # Delay the eviction: the node's health report may show that it has restarted, which is tolerated once.
                record.evict_at = now + RELEASE_NOTICE
                self._wake(now)
            elif record.hold:
                self.confine(node, now)
        self._rings += 1
        self._installed_at = now
        for node, record in list(self.records.items()):
            record.stalled += max(now - record.stall_began, 0.0)
            record.stall_began = inf
            record.settled = record.announce = record.held
            if node in members:
                self.release(node, Release.PROPOSED, now)
                record.back_since, record.backoff, record.refusals = min(record.back_since, now), 0.0, 0
                if not self.enforcing:
                    del self.records[node]

    # Placing and releasing holds

    def confine(self, node: int, now: float) -> Record:
        """Quarantine a node. It must already have a record."""
        record = self.records[node]
        if not record.held:
            record.held = record.announce = True
            record.settled, record.asking_since = False, inf
            record.held_at, record.back_since, record.evict_at, record.healthy = now, inf, inf, FAILING
            record.backoff = min(2 * record.backoff or FIRST_HOLD, MEMORY)
            self.released.pop(node, None)
            self._wake(now)
            cause = record.cause.name.lower()
            self._logger.warning(
                "node_quarantined", node=node, cause=cause, peer=record.peer, faults=record.faults, seconds=record.hold
            )
        return record

    def release(self, node: int, reason: Release, now: float, by: int = 0) -> None:
        """End a node's hold, if it has one. ``by`` is the member that requested the release."""
        if not self.holds(node):
            return
        record = self.records[node]
        record.held, record.released_at = False, now
        if reason is Release.HEALTHY:
            record.back_since = now
        if self.supported:
            self.released[node] = now + RELEASE_NOTICE
            self._wake(now)
        self._logger.notice("node_readmitted", node=node, reason=reason.value, requested_by=by)

    def review(self, nodes: Collection[int], now: float) -> list[int]:
        """End all hold-downs unless ``nodes`` have a majority without the held nodes.

        Return the released nodes that are known to be running.
        """
        supported = self.supported and self.longest_hold > 0
        self.enforcing = supported and self.majority.held_by([node for node in nodes if not self.holds(node)])
        running = []
        for node, record in [] if self.enforcing else list(self.records.items()):
            record.hold = 0.0
            repaired = record.passed_at > record.held_at
            if record.cause not in BLOCKING or (record.held and repaired):
                if record.held and now - max(record.reported_at, record.heard_at) < NOTICE_LIFETIME:
                    running.append(node)
                self.release(node, Release.NEEDED if supported else Release.UNSUPPORTED, now)
                del self.records[node]
        return running

    def proposed(self, nodes: Collection[int], by: int, now: float) -> None:
        """Release the held ``nodes``, which node ``by`` has proposed. Refusing them would only make the membership oscillate."""
        for node, record in self.records.items():
            if record.settled and node in nodes:
                self.release(node, Release.PROPOSED, now, by)

    def answered(self, node: int, timeout: float, now: float) -> None:
        """Record that a held node's join proposes the local node.

        If the held node sends no health report within ``timeout`` seconds, assume that it does not support the health check.
        """
        record = self.records.get(node)
        if record is None or not record.held:
            return
        record.asking_since = min(record.asking_since, now)
        if record.cause is Cause.SILENT and not record.hold:
            self.release(node, Release.ANSWERED, now)
        elif node in self.testable and now - record.asking_since > timeout + NOTICE_LIFETIME:
            self.testable.discard(node)  # The node now runs Corosync, or has the quarantine disabled.
            if record.cause not in BLOCKING:
                self.release(node, Release.UNSUPPORTED, now)

    def reported(self, report: Report, now: float) -> None:
        """Process a node's health report, which every member receives."""
        node, record = report.sender, self.records.get(report.sender)
        if record is None:
            return
        self.testable.add(node)
        # After a single crash, do not count the restart as the one tolerated: Pacemaker may still fence the node for that crash.
        harmless = record.exited and record.faults == 1
        if not record.restarted and not harmless and now - report.uptime > record.alive_at + REPORT_DELAY:
            record.restarted, record.hold, record.evict_at = True, 0.0, inf
        if record.healthy >= max(report.healthy, 0.0) + REPORT_DELAY:  # The node's health check has failed and restarted.
            record.hold = min(2 * record.hold, self.longest_hold)
        record.healthy, record.reported_at, record.asking_since = report.healthy, now, inf
        if report.healthy >= 0.0:
            record.passed_at = now
        if report.healthy >= record.hold:
            self.release(node, Release.OPERATOR if report.healthy == LONGEST_TIME else Release.HEALTHY, now)

    def adopt(self, notice: Notice, now: float, *, settled: bool) -> None:
        """Adopt another member's hold: this node may have joined later, or missed a fault."""
        node = notice.node
        if not self.enforcing or node in self.released or (node not in self.records and len(self.records) >= MAXIMUM_NODES):
            return
        record = self.records.setdefault(node, Record(notice.cause, fault_at=now, alive_at=now))
        if notice.restarted >= record.restarted:
            record.restarted, record.hold = notice.restarted, min(max(record.hold, notice.hold), self.longest_hold)
        record.faults = max(record.faults, notice.faults)
        if not record.held or record.cause is Cause.DEPARTED:
            record.cause, record.peer = notice.cause, notice.peer
        if not record.held:
            self.confine(node, now)
            record.settled, record.announce = settled, False

    def expire(self, now: float) -> None:
        """Release the nodes that are due for a trial readmission."""
        for node, record in self.records.items():
            if record.held and now >= self._trial_at(node):
                self.release(node, Release.TRIAL, now)
        self.released = {node: until for node, until in self.released.items() if until > now}

    def limit_holds(self, longest: float) -> None:
        """Set a new maximum hold-down, and cap the current hold-downs to it."""
        self.longest_hold = longest
        for record in self.records.values():
            record.hold = min(record.hold, longest)

    def restrict(self, listed: Collection[int]) -> None:
        """Forget the nodes that were removed from the node list."""
        self.records = {node: record for node, record in self.records.items() if node in listed}
        self.testable.intersection_update(listed)
        self.majority.votes = {node: votes for node, votes in self.majority.votes.items() if node in listed}

    def statuses(self, now: float) -> list[QuarantineStatus]:
        """Return the status of all unexpired records."""
        found = []
        for node, record in sorted(self.records.items()):
            healthy = record.healthy if record.held and now - record.reported_at < NOTICE_LIFETIME else FAILING
            left = record.hold - max(healthy, 0.0) if self._tests(node) else self._trial_at(node) - now
            if not self._expired(record, now):
                left = max(left, 0.0) if record.held else 0.0
                found.append(
                    QuarantineStatus(node, record.held, record.cause, record.peer, record.faults, record.hold, healthy, left)
                )
        return found

    def _tests(self, node: int) -> bool:
        return self.enforcing and node in self.testable

    def _trial_at(self, node: int) -> float:
        """Return when the node is next readmitted on trial. A trial may stall the ring, so each health report postpones it."""
        record = self.records[node]
        return max(record.held_at, record.reported_at) + MEMORY if self._tests(node) else record.held_at + record.backoff

    def _expired(self, record: Record, now: float) -> bool:
        forgotten_at = min(record.back_since + self.longest_hold, max(record.fault_at, record.released_at) + MEMORY)
        return not record.held and now > forgotten_at

    def _forget(self, now: float) -> None:
        self.records = {node: record for node, record in self.records.items() if not self._expired(record, now)}
        while len(self.records) >= MAXIMUM_NODES:
            del self.records[next(iter(self.records))]

    def _wake(self, now: float) -> None:
        self._timers.quarantine = now
