"""Decides which nodes are quarantined, and when they are released. Only this module changes a node's state.

Any member can end a quarantine on all members by proposing the node, so if they disagree, the ring behaves as in Corosync.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import StrEnum
from math import inf
from typing import Final

from corosyncd.log.api import Logger
from corosyncd.totem.protections.quarantine.majority import Majority
from corosyncd.totem.protections.quarantine.states import BLOCKING, Event, Record, State, Stay
from corosyncd.totem.protections.quarantine.wire import FAILING, LONGEST_TIME, NOTICE_LIFETIME, Notice, Report
from corosyncd.totem.protections.view import Cause, QuarantineStatus, View
from corosyncd.totem.wire import MAXIMUM_NODES

FIRST_TRIAL: Final = 30.0
"""Seconds before a node that cannot run the health check is first readmitted on trial."""
MEMORY: Final = 600.0
"""Seconds after which an absent node is forgotten, and the longest time between two trials."""
RECENT: Final = 110.0
"""Seconds after a node's return for which its faults are remembered, unless the hold-down is longer."""
RELEASE_NOTICE: Final = 1.0
"""Seconds for which a release is announced. Meanwhile, other members' notices do not quarantine the node again."""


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


class Quarantine:
    """One node's records of its peers."""

    def __init__(self, hold_down: float, logger: Logger) -> None:
        self.hold_down = hold_down
        """``totem.quarantine_hold`` in seconds."""
        self.majority = Majority({})
        self.records: dict[int, Record] = {}
        self.released: dict[int, float] = {}
        """The nodes whose release is being announced, and until when."""
        self.supported = False
        """Whether every member of the installed ring supports the health check."""
        self.enforcing = False
        """Whether the health check applies: it is supported, and the ring has a majority without the quarantined nodes."""
        self.due = inf
        """When ``Notices.tick`` must next run."""
        self.rings = 0
        """The number of rings installed so far, which identifies the current gather."""
        self._logger = logger
        self._testable: set[int] = set()
        """The nodes that are known to run the health check."""
        self._established: frozenset[int] = frozenset()
        """The members of the last synchronised ring that have neither left nor restarted."""

    # Queries

    def stay_of(self, node: int) -> Stay | None:
        """Return the node's stay, if it is quarantined."""
        record = self.records.get(node)
        return None if record is None else record.stay

    def stays(self) -> dict[int, Stay]:
        """Return the quarantined nodes, with their stays."""
        return {node: record.stay for node, record in self.records.items() if record.stay is not None}

    def has(self, node: int, cause: Cause | None = None) -> bool:
        """Return whether the node is quarantined, for this cause if one is given."""
        return self.stay_of(node) is not None and cause in (None, self.records[node].cause)

    def can_spare(self, nodes: Iterable[int], members: Iterable[int]) -> bool:
        """Return whether the health check applies, and the established members have a majority without these nodes.

        A node that is still joining does not count. It ignores this ring's failed sets, and would be dropped too.
        """
        return self.enforcing and self.majority.formed_by(self._established.intersection(members).difference(nodes))

    def answering(self, since: float) -> set[int]:
        """Return the quarantined nodes that have answered this node since the given time."""
        return {node for node, stay in self.stays().items() if stay.answered_at > since}

    def statuses(self, now: float) -> list[QuarantineStatus]:
        """Return the status of all unexpired records."""
        found = []
        for node, record in sorted(self.records.items()):
            stay, hold_down, healthy, left = record.stay, 0.0, FAILING, 0.0
            if stay is not None:
                hold_down, healthy = stay.hold_down, stay.healthy if now - stay.reported_at < NOTICE_LIFETIME else FAILING
                left = max(hold_down - max(healthy, 0.0) if self._tests(node) else self._trial_at(node, stay) - now, 0.0)
            if not self._expired(record, now):
                facts = (record.cause, record.peer, record.faults)
                found.append(QuarantineStatus(node, stay is not None, *facts, hold_down, healthy, left))
        return found

    # The way in

    def suspect(self, view: View, cause: Cause, nodes: Sequence[int], now: float, peer: int = 0) -> list[int]:
        """Decide on a detector's evidence, and return those of the nodes that are now quarantined."""
        candidates = view.candidates()
        spared = self.can_spare(view.failed.union(nodes), view.members)
        for node in nodes:
            if cause is Cause.UNRESPONSIVE:  # This only names the node; the timeouts decide the rest.
                self._count(node, cause, now)
            elif cause is Cause.SILENT:
                if self._count(node, cause, now).faults > 1:
                    self._quarantine(node, now)
            elif cause is Cause.UNREACHABLE:
                self._unreachable(node, peer, now)
            elif cause is Cause.LOSSY and node not in candidates:
                self._still_lossy(node, now)
            elif spared:  # STALLED or LOSSY
                self._count(node, cause, now)
                self._quarantine(node, now)
        return [node for node in nodes if self.has(node)]

    def _unreachable(self, node: int, peer: int, now: float) -> None:
        """Quarantine a node that cannot share a ring with ``peer``, and clear the peer, whose faults this explains."""
        if not self.has(node):
            self._count(node, Cause.UNREACHABLE, now).peer = peer
        self._quarantine(node, now).adopted = False
        if peer in self.records and self.records[peer].cause not in BLOCKING:
            self.release(peer, Release.TRIAL, now)
            del self.records[peer]

    def _still_lossy(self, node: int, now: float) -> None:
        """Keep a lossy node out that is already absent, unless it has just been released and has yet to join."""
        record = self.records.get(node)
        if record is None or record.state is State.RECOVERED:
            record = self._count(node, Cause.LOSSY, now)
        if record.state not in (State.RELEASED, State.RECOVERED) or now > record.since + FIRST_TRIAL:
            record.cause, record.peer = Cause.LOSSY, 0
            stay = self._quarantine(node, now)
            stay.healthy, stay.reported_at = FAILING, now  # Its own reports may not arrive.

    def _departed(self, node: int, dropped: bool, now: float) -> None:
        """Count a node's departure. Only with a hold-down is it quarantined, once the timeouts have dropped it twice."""
        record = self._count(node, Cause.DEPARTED, now)
        if dropped and record.cause is Cause.DEPARTED:
            record.drops += 1
            if record.drops > 1 and self.hold_down:
                self._quarantine(node, now, self.hold_down)

    def adopt(self, notice: Notice, now: float, *, operational: bool) -> None:
        """Follow another member's decision: this node may have joined later, or missed a fault."""
        node = notice.node
        if not self.enforcing or node in self.released or (node not in self.records and len(self.records) >= MAXIMUM_NODES):
            return
        record = self.records.setdefault(node, Record(notice.cause, now))
        record.faults = max(record.faults, notice.faults)
        if record.stay is None or record.cause is Cause.DEPARTED:
            record.cause, record.peer = notice.cause, notice.peer
        if record.stay is None:
            stay = self._quarantine(node, now, min(notice.hold_down, self.hold_down))
            stay.adopted, stay.announce = True, False
            record.fault_ring = self.rings  # Its departure is the same incident, and must not replace the cause.
            if operational:
                record.apply(Event.RING_WITHOUT_IT, now)

    def _count(self, node: int, cause: Cause, now: float) -> Record:
        """Count a fault, once per ring. A departure does not replace a cause that explains it."""
        self._forget(now)
        record = self.records.setdefault(node, Record(cause, now))
        if record.fault_ring != self.rings:
            record.cause, record.peer, record.faults, record.fault_ring = cause, 0, record.faults + 1, self.rings
            record.apply(Event.FAULT, now)
        elif cause is not Cause.DEPARTED or record.cause is Cause.UNRESPONSIVE:
            record.cause = cause
        return record

    def _quarantine(self, node: int, now: float, hold_down: float = 0.0) -> Stay:
        """Begin a stay, unless the node has one."""
        record = self.records[node]
        begins = record.stay is None
        record.apply(Event.QUARANTINE, now)
        stay = record.stay
        assert stay is not None
        if begins:
            stay.hold_down, record.backoff = hold_down, min(2 * record.backoff or FIRST_TRIAL, MEMORY)
            self.released.pop(node, None)
            self.due = now
            cause = record.cause.name.lower()
            self._logger.warning(
                "node_quarantined", node=node, cause=cause, peer=record.peer, faults=record.faults, seconds=hold_down
            )
        return stay

    # The way out

    def release(self, node: int, reason: Release, now: float, by: int = 0) -> None:
        """End a node's stay, if it has one. ``by`` is the member that requested the release."""
        if not self.has(node):
            return
        self.records[node].apply(Event.PASSED_CHECK if reason is Release.HEALTHY else Event.RELEASE, now)
        if self.supported:
            self.released[node] = now + RELEASE_NOTICE
            self.due = now
        self._logger.notice("node_readmitted", node=node, reason=reason.value, requested_by=by)

    def reported(self, report: Report, now: float) -> None:
        """Release a node whose report, which every member receives, shows that it has passed the health check."""
        node = report.sender
        if node in self.records:
            self._testable.add(node)
        if (stay := self.stay_of(node)) is not None:
            stay.healthy, stay.reported_at, stay.asking_since = report.healthy, now, inf
            if report.healthy >= stay.hold_down:
                self.release(node, Release.OPERATOR if report.healthy == LONGEST_TIME else Release.HEALTHY, now)

    def review(self, nodes: Collection[int], now: float) -> None:
        """Unless ``nodes`` have a majority without the quarantined ones, keep out only those that could not join anyway."""
        self.enforcing = self.supported and self.majority.formed_by([node for node in nodes if not self.has(node)])
        for node, record in [] if self.enforcing else list(self.records.items()):
            stay = record.stay
            if record.cause not in BLOCKING or (stay is not None and (stay.adopted or stay.hold_down)):
                self.release(node, Release.NEEDED if self.supported else Release.UNSUPPORTED, now)
                del self.records[node]

    def proposed(self, nodes: Collection[int], by: int, now: float) -> None:
        """Release the ``nodes`` that node ``by`` has proposed. Refusing them would only make the membership oscillate."""
        for node, record in self.records.items():
            if record.state is State.QUARANTINED and node in nodes:
                self.release(node, Release.PROPOSED, now, by)

    def asked_to_join(self, node: int, timeout: float, now: float) -> None:
        """Record that a node's join proposes this one. If no report follows within ``timeout``, it runs no health check."""
        if (stay := self.stay_of(node)) is None:
            return
        stay.asking_since, stay.answered_at = min(stay.asking_since, now), now
        cause = self.records[node].cause
        if cause is Cause.SILENT and not stay.hold_down:
            self.release(node, Release.ANSWERED, now)
        elif node in self._testable and now - stay.asking_since > timeout + NOTICE_LIFETIME:
            self._testable.discard(node)  # The node now runs Corosync, or has the quarantine disabled.
            if cause not in BLOCKING:
                self.release(node, Release.UNSUPPORTED, now)

    def excuse_reports(self, nodes: Iterable[int]) -> None:
        """Record that these nodes' links are not clean, so that missing reports say nothing about their version."""
        for node in nodes:
            if (stay := self.stay_of(node)) is not None and self.records[node].cause is Cause.LOSSY:
                stay.asking_since = inf

    def echoed(self, node: int, now: float) -> None:
        """Record that a node has echoed a probe."""
        if (stay := self.stay_of(node)) is not None:
            stay.answered_at = now

    def expire(self, now: float) -> None:
        """Release the nodes that are due for a trial."""
        for node, stay in self.stays().items():
            if now >= self._trial_at(node, stay):
                self.release(node, Release.TRIAL, now)
        self.released = {node: until for node, until in self.released.items() if until > now}

    def _tests(self, node: int) -> bool:
        return self.enforcing and node in self._testable

    def _trial_at(self, node: int, stay: Stay) -> float:
        """Return when the node is next readmitted on trial. A trial may stall the ring, so each report postpones it."""
        return max(stay.began, stay.reported_at) + MEMORY if self._tests(node) else stay.began + self.records[node].backoff

    def _expired(self, record: Record, now: float) -> bool:
        remembered = max(RECENT, self.hold_down) if record.state is State.RECOVERED else MEMORY
        return record.stay is None and now > record.since + remembered

    def _forget(self, now: float) -> None:
        self.records = {node: record for node, record in self.records.items() if not self._expired(record, now)}
        while len(self.records) >= MAXIMUM_NODES:
            del self.records[next(iter(self.records))]

    # The ring, its settings and the notices

    def installed(self, members: Collection[int], departed: Mapping[int, bool], supported: bool, now: float) -> None:
        """Update the records for a new ring.

        ``departed`` maps the nodes that had failed, and may have rejoined since, to whether they sent an exit notice.
        """
        self.supported = supported
        self._testable = self._testable.union(members) if supported else self._testable.difference(members)
        self._forget(now)
        self.review(members, now)
        for node in departed if self.enforcing else ():
            self._departed(node, node not in members and not departed[node], now)
        self.rings += 1
        for node, record in list(self.records.items()):
            if node in members:
                self.release(node, Release.PROPOSED, now)
                record.apply(Event.RING_WITH_IT, now)
                record.backoff = 0.0
                if not self.enforcing:
                    del self.records[node]
            elif record.stay is not None:
                record.apply(Event.RING_WITHOUT_IT, now)
                record.stay.announce = True

    def recovering(self, transitional: Iterable[int]) -> None:
        """Record which members of the next ring come from this node's ring."""
        self._established = self._established.intersection(transitional)

    def synchronized(self, members: Iterable[int]) -> None:
        """Record that these members have completed a sync round."""
        self._established = frozenset(members)

    def announcements(self, regular: bool) -> list[int]:
        """Return the nodes about which to send a notice now. A member that is no ``regular`` announcer sends one per ring."""
        due = list(self.released)
        for node, stay in self.stays().items():
            if self.enforcing and (regular or stay.announce):
                stay.announce = False
                due.append(node)
        return due

    def wake_at(self, due: float) -> None:
        """Set ``due``."""
        self.due = due

    def set_majority(self, majority: Majority) -> None:
        """Record the current votes."""
        self.majority = majority

    def set_hold_down(self, seconds: float) -> None:
        """Set the hold-down. Those in progress can only become shorter."""
        self.hold_down = seconds
        for stay in self.stays().values():
            stay.hold_down = min(stay.hold_down, seconds)

    def restrict(self, listed: Collection[int]) -> None:
        """Forget the nodes that were removed from the node list."""
        self.records = {node: record for node, record in self.records.items() if node in listed}
        self._testable.intersection_update(listed)
        self.majority = self.majority._replace(votes={node: each for node, each in self.majority.votes.items() if node in listed})

    def turn_off(self, now: float) -> None:
        """Release and forget every node."""
        for node in sorted(self.stays()):
            self.release(node, Release.OPERATOR, now)
        self.records.clear()
        self.supported = self.enforcing = False
