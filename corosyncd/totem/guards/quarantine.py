"""Decides which nodes are kept out of the ring, and for how long. See docs/internals/quarantine.md.

Each disruption is a *fault* of one node. Faults are counted for the operator, and never evict a member. A node is *held* (kept
out of the ring) if it blocks the ring, and returns as soon as it passes the health check. Only ``totem.quarantine_hold`` adds a
*hold-down*, for a node that the timeouts drop repeatedly. A node that cannot run the check is readmitted periodically for a
*trial*. Any member can end a hold on all members by proposing the node, so if the members disagree, the ring behaves as it does
in Corosync.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from math import inf
from typing import Final, NamedTuple

from corosyncd.log.api import Logger
from corosyncd.totem.guards.health_check import NOTICE_LIFETIME
from corosyncd.totem.guards.health_wire import FAILING, LONGEST_TIME, Cause, Notice, Report
from corosyncd.totem.wire import MAXIMUM_NODES

FIRST_HOLD: Final = 30.0
"""Seconds before a node that cannot run the health check is first readmitted on trial."""
MEMORY: Final = 600.0
"""Seconds after which an absent node is forgotten, and the longest time between two trial readmissions."""
RECENT: Final = 110.0
"""Seconds after a node's return for which its faults are remembered, unless the hold-down is longer."""
RELEASE_NOTICE: Final = 1.0
"""Seconds for which a release is announced. During this time, other members' notices do not renew the hold."""
BLOCKING: Final = (Cause.UNREACHABLE, Cause.SILENT)
"""Causes that prevent a node from joining a ring anyway, so that quarantining it never costs a vote."""


class Release(StrEnum):
    """The reason why a node was released from quarantine."""

    HEALTHY = "it has passed the health check"
    NEEDED = "its vote is needed"
    UNSUPPORTED = "not every node supports the health check"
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
    dropped: bool = False
    """Whether the timeouts have dropped the node."""
    back_since: float = inf
    """When the node was readmitted after its last fault."""
    hold: float = 0.0
    """The hold-down: seconds for which the node must pass the health check."""
    held: bool = False
    adopted: bool = False
    """Whether the hold rests on another member's evidence."""
    settled: bool = False
    """Whether a ring has been installed without the node. Until then, joins that propose it are assumed to predate the hold."""
    held_at: float = -inf
    released_at: float = -inf
    backoff: float = 0.0
    """Seconds from ``held_at`` until the node is readmitted on trial, if it cannot run the health check."""
    healthy: float = FAILING
    reported_at: float = -inf
    answered_at: float = -inf
    """When the held node last echoed a probe, or sent a join that proposes the local node."""
    asking_since: float = inf
    """When the held node began to send joins that propose the local node, without also sending health reports."""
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
    fewest: int = 0
    """The votes below which a ring cannot have quorum, even with a quorum device or a tie-breaker."""
    quorate: bool = False

    def within_reach_of(self, nodes: Collection[int]) -> bool:
        """Return whether a ring of these nodes could have quorum. A node that has never been a member counts as one vote."""
        return sum(self.votes.get(node, 1) for node in nodes) >= self.fewest

    def held_by(self, nodes: Collection[int]) -> bool:
        """Return whether these nodes hold a strict majority, without a tie-breaker or a quorum device."""
        own = sum(self.votes.get(node, 0) for node in nodes)
        return 0 < self.needed <= own and 2 * own > sum(self.votes.values())

    def spares(self, node: int) -> bool:
        """Return whether the other nodes can be quorate without ``node``."""
        return sum(votes for other, votes in self.votes.items() if other != node) >= self.needed


class Quarantine:
    """One node's quarantine records for its peers."""

    def __init__(self, hold_down: float, logger: Logger) -> None:
        self.hold_down = hold_down
        """``totem.quarantine_hold`` in seconds."""
        self.majority = Majority()
        self.records: dict[int, Record] = {}
        self.released: dict[int, float] = {}
        """Nodes whose release is being announced, and until when."""
        self.supported = False
        """Whether every member of the installed ring supports the health check."""
        self.testable: set[int] = set()
        """Nodes that are known to respond to quarantine notices."""
        self.enforcing = False
        """Whether the health check applies: it is supported, and the ring has a majority without the held nodes."""
        self.due = inf
        """When ``Health.tick`` must next run."""
        self._logger = logger
        self._rings = 0
        self._established: frozenset[int] = frozenset()
        """The members of the last synchronised ring that have neither left nor restarted."""

    def holds(self, node: int) -> bool:
        """Return whether the node is held out of the ring."""
        return node in self.records and self.records[node].held

    def holds_for_loss(self, node: int) -> bool:
        """Return whether the node is held because it loses packets."""
        return self.holds(node) and self.records[node].cause is Cause.LOSSY

    def held(self) -> set[int]:
        """Return the nodes that are held out of the ring."""
        return {node for node, record in self.records.items() if record.held}

    def can_exclude(self, nodes: Iterable[int], members: Iterable[int]) -> bool:
        """Return whether the health check applies, and the established members have a majority without these nodes.

        A node that is still joining does not count. It ignores this ring's accusations, and would be dropped too.
        """
        return self.enforcing and self.majority.held_by(self._established.intersection(members).difference(nodes))

    def synchronized(self, members: Iterable[int]) -> None:
        """Record that these members have completed a sync round."""
        self._established = frozenset(members)

    def recovering(self, transitional: Iterable[int]) -> None:
        """Record which members of the next ring come from this node's ring."""
        self._established = self._established.intersection(transitional)

    # Recording of faults

    def fault(self, node: int, cause: Cause, now: float) -> Record:
        """Count a fault, once per ring. A departure does not replace a cause that explains it."""
        self._forget(now)
        record = self.records.setdefault(node, Record(cause))
        if record.fault_ring != self._rings:
            record.cause, record.peer, record.back_since = cause, 0, inf
            record.faults += 1
            record.fault_at, record.fault_ring = now, self._rings
        elif cause is not Cause.DEPARTED or record.cause is Cause.UNRESPONSIVE:
            record.cause = cause
        return record

    def unanswered(self, node: int, now: float) -> Record | None:
        """Count a consensus timeout against a node that is still transmitting; return its record if it is now quarantined."""
        record = self.fault(node, Cause.SILENT, now)
        return self.confine(node, now) if record.faults > 1 and not record.held else None

    def unreachable(self, node: int, peer: int, now: float) -> Record:
        """Quarantine a node that cannot share a ring with ``peer``, and clear the peer's faults, since it is not to blame."""
        if not self.holds(node):
            self.fault(node, Cause.UNREACHABLE, now).peer = peer
            self.confine(node, now)
        self.records[node].adopted = False
        if peer in self.records and self.records[peer].cause not in BLOCKING:
            self.release(peer, Release.TRIAL, now)
            del self.records[peer]
        return self.records[node]

    def loses_packets(self, node: int, now: float) -> None:
        """Quarantine a node because of heavy loss, unless it has just been released and has yet to join."""
        record = self.records.get(node)
        if record is None or record.back_since < inf:
            record = self.fault(node, Cause.LOSSY, now)
        if record.held or record.fault_at > record.released_at or now > record.released_at + FIRST_HOLD:
            record.cause, record.peer = Cause.LOSSY, 0
            self.confine(node, now)
            record.healthy, record.reported_at = FAILING, now  # Its own reports may not arrive.

    def installed(self, members: Collection[int], departed: Mapping[int, bool], supported: bool, now: float) -> None:
        """Update the records for a new ring.

        ``departed`` maps the nodes that had failed, and may have rejoined since, to whether they sent an exit notice.
        """
        self.supported = supported
        self.testable = self.testable.union(members) if supported else self.testable.difference(members)
        self.review(members, now)
        for node in departed if self.enforcing else ():
            record = self.fault(node, Cause.DEPARTED, now)
            if node not in members and not departed[node] and record.cause is Cause.DEPARTED:
                if record.dropped and self.hold_down:
                    self.confine(node, now, self.hold_down)
                record.dropped = True
        self._rings += 1
        for node, record in list(self.records.items()):
            record.settled = record.announce = record.held
            if node in members:
                self.release(node, Release.PROPOSED, now)
                record.back_since, record.backoff = min(record.back_since, now), 0.0
                if not self.enforcing:
                    del self.records[node]

    # Placing and releasing holds

    def confine(self, node: int, now: float, hold: float = 0.0) -> Record:
        """Quarantine a node until it has passed the health check for ``hold`` seconds. It must already have a record."""
        record = self.records[node]
        if not record.held:
            record.held = record.announce = True
            record.settled, record.adopted, record.asking_since = False, False, inf
            record.held_at, record.back_since, record.hold, record.healthy = now, inf, hold, FAILING
            record.backoff = min(2 * record.backoff or FIRST_HOLD, MEMORY)
            self.released.pop(node, None)
            self.due = now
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
        record.held, record.hold, record.released_at = False, 0.0, now
        if reason is Release.HEALTHY:
            record.back_since = now
        if self.supported:
            self.released[node] = now + RELEASE_NOTICE
            self.due = now
        self._logger.notice("node_readmitted", node=node, reason=reason.value, requested_by=by)

    def review(self, nodes: Collection[int], now: float) -> None:
        """Unless ``nodes`` have a majority without the held nodes, keep only the holds of nodes that could not join anyway."""
        self.enforcing = self.supported and self.majority.held_by([node for node in nodes if not self.holds(node)])
        for node, record in [] if self.enforcing else list(self.records.items()):
            if record.cause not in BLOCKING or record.adopted or record.hold:
                self.release(node, Release.NEEDED if self.supported else Release.UNSUPPORTED, now)
                del self.records[node]

    def answering(self, since: float) -> set[int]:
        """Return the held nodes that have answered this node since the given time."""
        return {node for node, record in self.records.items() if record.held and record.answered_at > since}

    def echoed(self, node: int, now: float) -> None:
        """Record that a node has echoed a probe."""
        if self.holds(node):
            self.records[node].answered_at = now

    def proposed(self, nodes: Collection[int], by: int, now: float) -> None:
        """Release the held ``nodes``, which node ``by`` has proposed. Refusing them would only make the membership oscillate."""
        for node, record in self.records.items():
            if record.settled and node != by and node in nodes:
                self.release(node, Release.PROPOSED, now, by)

    def answered(self, node: int, timeout: float, now: float) -> None:
        """Record that a held node's join proposes the local node.

        If the held node sends no health report within ``timeout`` seconds, assume that it does not support the health check.
        """
        record = self.records.get(node)
        if record is None or not record.held:
            return
        record.asking_since, record.answered_at = min(record.asking_since, now), now
        if record.cause is Cause.SILENT and not record.hold:
            self.release(node, Release.ANSWERED, now)
        elif node in self.testable and now - record.asking_since > timeout + NOTICE_LIFETIME:
            self.testable.discard(node)  # The node now runs Corosync, or has the quarantine disabled.
            if record.cause not in BLOCKING:
                self.release(node, Release.UNSUPPORTED, now)

    def excuse_reports(self, nodes: Iterable[int]) -> None:
        """Record that these nodes' links are not clean, so that missing reports say nothing about their version."""
        for node in nodes:
            if self.holds_for_loss(node):
                self.records[node].asking_since = inf

    def reported(self, report: Report, now: float) -> None:
        """Process a node's health report, which every member receives."""
        node, record = report.sender, self.records.get(report.sender)
        if record is None:
            return
        self.testable.add(node)
        record.healthy, record.reported_at, record.asking_since = report.healthy, now, inf
        if report.healthy >= record.hold:
            self.release(node, Release.OPERATOR if report.healthy == LONGEST_TIME else Release.HEALTHY, now)

    def adopt(self, notice: Notice, now: float, *, settled: bool) -> None:
        """Adopt another member's hold: this node may have joined later, or missed a fault."""
        node = notice.node
        if not self.enforcing or node in self.released or (node not in self.records and len(self.records) >= MAXIMUM_NODES):
            return
        record = self.records.setdefault(node, Record(notice.cause, fault_at=now))
        record.faults = max(record.faults, notice.faults)
        if not record.held or record.cause is Cause.DEPARTED:
            record.cause, record.peer = notice.cause, notice.peer
        if not record.held:
            self.confine(node, now, min(notice.hold, self.hold_down))
            record.settled, record.adopted, record.announce = settled, True, False
            record.fault_ring = self._rings  # Its departure is the same incident, and must not replace the cause.

    def expire(self, now: float) -> None:
        """Release the nodes that are due for a trial readmission."""
        for node, record in self.records.items():
            if record.held and now >= self._trial_at(node):
                self.release(node, Release.TRIAL, now)
        self.released = {node: until for node, until in self.released.items() if until > now}

    def announcements(self, regular: bool) -> list[tuple[int, Record]]:
        """Return the releases and holds to announce now. A member that is no ``regular`` announcer sends each hold once."""
        due = [(node, Record(Cause.DEPARTED)) for node in self.released]
        for node, record in self.records.items():
            if self.enforcing and record.held and (regular or record.announce):
                record.announce = False
                due.append((node, record))
        return due

    def turn_off(self, now: float) -> None:
        """Release and forget every node."""
        for node in self.held():
            self.release(node, Release.OPERATOR, now)
        self.records.clear()
        self.supported = False

    def set_majority(self, majority: Majority) -> None:
        """Record the current votes."""
        self.majority = majority

    def set_hold_down(self, seconds: float) -> None:
        """Set the hold-down. Those in progress can only become shorter."""
        self.hold_down = seconds
        for record in self.records.values():
            record.hold = min(record.hold, seconds)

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
        recent = max(RECENT, self.hold_down)
        forgotten_at = min(record.back_since + recent, max(record.fault_at, record.released_at) + MEMORY)
        return not record.held and now > forgotten_at

    def _forget(self, now: float) -> None:
        self.records = {node: record for node, record in self.records.items() if not self._expired(record, now)}
        while len(self.records) >= MAXIMUM_NODES:
            del self.records[next(iter(self.records))]

    def wake_at(self, due: float) -> None:
        """Set ``due``."""
        self.due = due
