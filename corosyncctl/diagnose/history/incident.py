"""Finds how rings broke up, from all records together. The result does not depend on which node asks.

Each record has *breaks*: points at which the node lost other members, or its daemon's run ended. Breaks that follow the same ring
belong to one *incident*. They are matched by ring id, not by time, since a node that was paused or reset notices late or never.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from itertools import takewhile
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed, members_listed
from corosyncctl.diagnose.history.records import Records

Partition = frozenset[int]
RESET_WINDOW: Final = timedelta(minutes=10)
"""How soon after losing its peers a node that kept quorum must be back from a reset for the two to be related."""
_OF_A_RUNNING_DAEMON: Final = ("shutdown_signal", "daemon_crashed")
_FATAL_STATUSES: Final = (-1, 15)
"""An engine's exit, and a fatal error of the ring or the watchdog."""
_PROMPTLY: Final = timedelta(seconds=10)
_SAME_TIME: Final = timedelta(seconds=90)
"""How far apart two sides may form their rings, with long timeouts."""


@dataclass(frozen=True, eq=False)
class Break:
    """A ring that lacks former members, or the end of a daemon's run."""

    node: int
    place: int
    """The index in the node's record of the ring, or of the start of the next run, which may lie past the record's end."""
    time: datetime
    """The time of the ring, or of the run's last event."""
    rings: frozenset[str]
    """The rings that the node has installed since its previous break."""
    members: Partition
    """The membership before the break."""
    lost: Partition = frozenset()
    """Empty if the run ended."""
    announced: bool = True
    pause: Event | None = None
    """A pause of the node itself that accounts for the break."""
    previous: Break | None = None
    """The preceding break of the same run, unless a node has joined since."""
    ring: str | None = None
    is_guess: bool = False
    """Whether ``members`` is inferred, because the record has been rotated and does not list them."""


@dataclass(frozen=True)
class Incident:
    """The break-up of one ring, with the break of each member whose record has one."""

    breaks: Mapping[int, Break]

    @cached_property
    def witnesses(self) -> list[Break]:
        """The breaks of the nodes that kept running, those in the largest partition first."""
        running = (each for each in self.breaks.values() if each.lost and not each.pause)
        return sorted(running, key=lambda each: (-len(each.members - each.lost), each.node))

    @cached_property
    def partitions(self) -> list[Partition]:
        """The partitions that the witnesses formed, the largest first."""
        by_ring = {each.ring: each.members - each.lost for each in sorted(self.witnesses, key=lambda each: not each.is_guess)}
        return sorted(dict.fromkeys(by_ring[each.ring] for each in self.witnesses), key=len, reverse=True)

    @property
    def left(self) -> Partition:
        """The nodes outside the main partition; all of them if there is none."""
        if not self.witnesses:
            return frozenset(self.breaks)
        members = frozenset[int]().union(*(each.members for each in self.witnesses))
        affected = frozenset(self.breaks).union(*(each.lost for each in self.witnesses))
        return affected & members - (main_partition(self.partitions) or frozenset())

    @property
    def possibly_cut_off(self) -> Partition:
        """The only partition on record, if it is no majority and nothing shows that the others failed."""
        if len(self.partitions) != 1 or (first := self.witnesses[0]).announced or first.lost & self.breaks.keys():
            return frozenset()
        return self.partitions[0] if len(self.partitions[0]) <= len(first.lost) else frozenset()


def main_partition(partitions: Sequence[Partition]) -> Partition | None:
    """Return the partition that is larger than every other one, if there is one."""
    largest, *others = sorted(partitions, key=len, reverse=True)
    return None if others and len(others[0]) == len(largest) else largest


class Incidents:
    """The incidents in a set of records, with indexes, so that explaining one does not go through the records again."""

    def __init__(self, records: Records) -> None:
        """``records`` must be on a common clock."""
        self.records = records
        self._named: dict[str, list[tuple[int, Event]]] = defaultdict(list)
        self._rings: dict[tuple[int, str | None], list[int]] = defaultdict(list)
        self._runs: dict[int, slice] = {}
        """The run that each exit ends, by the identity of its event."""
        # A host without an id or a ring may be any of the members, so it is not a further one.
        everyone = {node for node, events in records.items() if node >= 0 or any(each.ring for each in events)}
        for node, events in records.items():
            start = 0
            for place, each in enumerate(events):
                if each.kind == "start":
                    start = place
                elif each.kind == "stop":
                    self._runs[id(each)] = slice(start, place + 1)
                self._named[each.name].append((node, each))
                if each.ring:
                    self._rings[node, each.ring].append(place)
                    everyone.update(*members_changed(each))
        self._sorted: set[str] = set()
        self.lacking = everyone - records.keys()
        """The members whose records are missing."""
        self._of = {node: list(_breaks(node, events, frozenset(everyone))) for node, events in records.items()}
        breaks = (each for own in self._of.values() for each in own)
        self._breaks = sorted(breaks, key=lambda each: (each.time, each.node, each.place), reverse=True)
        self._after: dict[tuple[int, str], list[Break]] = defaultdict(list)
        for one in self._breaks:
            for ring in one.rings:
                self._after[one.node, ring].append(one)
        self._found: dict[Break, Incident] = {}

    def __iter__(self) -> Iterator[Incident]:
        """Yield the incidents, the latest first. One may appear again, as another node saw it."""
        seen: set[int] = set()
        for incident in map(self._around, self._breaks):
            if id(incident) not in seen:
                seen.add(id(incident))
                yield incident

    def named(self, name: str, since: datetime, until: datetime) -> list[tuple[int, Event]]:
        """Return all nodes' events of this name in an interval, in chronological order."""
        lines = self._named[name]
        if name not in self._sorted:
            lines.sort(key=_time)
            self._sorted.add(name)
        return lines[bisect_left(lines, since, key=_time) : bisect_right(lines, until, key=_time)]

    def run_until(self, node: int, stop: Event) -> list[Event]:
        """Return the events of the run that ends with this exit."""
        return self.records[node][self._runs[id(stop)]]

    def place_of(self, node: int, ring: Event) -> int | None:
        """Return where a node's record has the ring that another node has logged."""
        places = self._rings.get((node, ring.ring), ())
        return min(places, key=lambda place: abs(self.records[node][place].time - ring.time), default=None)

    def _around(self, known: Break) -> Incident:
        if known not in self._found:
            matches = {node: known if node == known.node else self._match(known, node) for node in self.records}
            incident = self._found[known] = Incident({node: each for node, each in matches.items() if each})
            for each in incident.breaks.values():
                if each.rings and each.rings == known.rings and each.ring == known.ring:
                    self._found.setdefault(each, incident)
        return self._found[known]

    def _match(self, known: Break, node: int) -> Break | None:
        """Return a node's part in the same incident. Ring ids repeat if the cluster was set up again."""

        def distance(other: Break) -> timedelta:
            return abs(other.time - known.time)

        matches = [min(same, key=distance) for ring in known.rings if (same := self._after.get((node, ring)))]
        if latest := max(matches, key=lambda each: each.place, default=None):
            return latest
        candidates = self._of[node][:1] if known.rings else self._of[node]
        return min((each for each in candidates if self._coincide(known, each)), key=distance, default=None)

    def _coincide(self, one: Break, other: Break) -> bool:
        """Return whether two breaks belong together although one of the records begins after their last common ring."""
        if one.ring is not None and one.ring == other.ring:
            return True
        is_later = any((b.node, ring) in self._rings for a, b in ((one, other), (other, one)) for ring in a.rings)
        if (one.rings and other.rings) or is_later:
            return False
        if one.lost and other.lost:
            paused = sum((timedelta(milliseconds=it.pause.fields["pause_ms"]) for it in (one, other) if it.pause), timedelta())
            return one.node in other.lost and other.node in one.lost and abs(one.time - other.time) < _SAME_TIME + paused
        witness, ended = (one, other) if one.lost else (other, one)
        if not witness.lost:
            return one.time < self._restart(other) and other.time < self._restart(one)
        last = self.records[ended.node][ended.place - 1]
        is_clean = last.name == "shutdown_signal" or (last.kind == "stop" and not last.fields["status"])
        if is_clean and witness.time - last.time > _PROMPTLY:
            return False
        is_near = ended.time - _SAME_TIME < witness.time < self._restart(ended) + _SAME_TIME
        return is_near and ended.node in witness.lost and not (ended.previous and witness.node in ended.previous.lost)

    def _restart(self, end: Break) -> datetime:
        events = self.records[end.node]
        return events[min(end.place, len(events) - 1)].time

    def origin(self, incident: Incident, node: int) -> Incident:
        """Return the incident in which a node's absence began. A node that is fenced has dropped out before its run ends."""
        own = incident.breaks.get(node)
        end = own
        while own and end and (own := own.previous):
            earlier = self._around(own)
            if node not in earlier.left | earlier.possibly_cut_off or not self._led_to(own, end):
                break
            incident = earlier
        return incident

    def outage(self, incident: Incident) -> Partition:
        """Return the nodes that left in an incident, and in those before it with no return in between."""
        left = incident.left
        for own in incident.breaks.values():
            earlier = own.previous
            while earlier:
                left, earlier = left | self._around(earlier).left, earlier.previous
        return left

    def _led_to(self, isolation: Break, end: Break) -> bool:
        events = self.records[end.node]
        changes = [each.kind for each in events[isolation.place : end.place] if each.kind in ("quorate", "no quorum")]
        return changes[-1:] == ["no quorum"] or self._restart(end) - isolation.time < RESET_WINDOW


def _time(line: tuple[int, Event]) -> datetime:
    return line[1].time


def _first_members(node: int, events: Sequence[Event], everyone: Partition) -> tuple[Partition, bool]:
    """Return the membership at the beginning of a record, and whether that is only a guess."""
    joined_first, left_first = set[int](), set[int]()
    for each in events:
        if each.kind == "start":
            break
        if not each.text.startswith("Sync") and (listed := members_listed(each)):  # That list precedes its ring.
            return frozenset(listed) - joined_first | left_first, False
        joined, left = members_changed(each)
        left_first |= left - joined_first
        joined_first |= joined - left_first
    return everyone - joined_first | {node}, not joined_first.issuperset({node})


@dataclass
class _Run:
    """The state of one run of a daemon, as its record is replayed."""

    node: int
    members: Partition
    is_guess: bool = False
    was_serving: bool = False
    """Whether the record begins in the middle of this run."""
    has_met: bool = False
    """Whether the run has shared a ring with another node."""
    rings: set[str] = field(default_factory=set)
    previous: Break | None = None

    def install(self, events: Sequence[Event], place: int, ring: str) -> Iterator[Break]:
        """Apply the ring at ``place``, and yield a break if it lacks former members."""
        joined, left = members_changed(events[place])
        if lost := frozenset(left - {self.node}):
            self.previous = Break(
                self.node,
                place,
                events[place].time,
                frozenset(self.rings),
                self.members | lost,
                lost,
                announced=not unannounced(events, place),
                pause=_pause_before(events, place),
                previous=self.previous,
                ring=ring,
                is_guess=self.is_guess,
            )
            yield self.previous
            self.rings = set()
        if joined - {self.node}:
            self.previous = None
        self.members = self.members - lost | joined
        self.has_met |= len(self.members | lost) > 1
        self.rings.add(ring)

    def end(self, events: Sequence[Event], place: int, *, has_peers: bool) -> Iterator[Break]:
        """Yield the break for an end before ``place``. A run that never met the node's peers has left nothing."""
        if (self.rings or self.was_serving) and (self.has_met or not has_peers):
            yield Break(self.node, place, events[place - 1].time, frozenset(self.rings), self.members, previous=self.previous)


def _breaks(node: int, events: Sequence[Event], everyone: Partition) -> Iterator[Break]:
    """Yield the breaks of a record."""
    members, is_guess = _first_members(node, events, everyone)
    has_peers = _begins_in_service(events)
    run = _Run(node, members, is_guess, was_serving=has_peers, has_met=has_peers)
    for place, each in enumerate(events):
        if each.kind == "start":
            yield from run.end(events, place, has_peers=has_peers)
            run = _Run(node, frozenset({node}))
        elif each.ring:
            yield from run.install(events, place, each.ring)
            has_peers |= run.has_met
    if _ends_with_exit(events) or _ends_with_shutdown(events):
        yield from run.end(events, len(events), has_peers=has_peers)


def _ends_with_exit(events: Sequence[Event]) -> bool:
    """The daemon's other processes may log a line or two after its exit."""
    last_lines = takewhile(lambda each: each.kind not in ("start", "ring"), reversed(events[-3:]))
    return any(each.kind in ("stop", "killed") for each in last_lines)


def _ends_with_shutdown(events: Sequence[Event]) -> bool:
    """A file may lack the exit, since syslog can stop before the daemon."""
    last_lines = takewhile(lambda each: each.kind not in ("start", "ring"), reversed(events))
    return any(each.name == "shutdown_signal" and each.file for each in last_lines)


def since_last_ring(events: Sequence[Event], place: int) -> Iterator[Event]:
    """Yield the events that led to the ring at ``place``, the latest first."""
    earlier = map(events.__getitem__, range(place - 1, -1, -1))
    return takewhile(lambda each: each.kind not in ("ring", "start") and events[place].time - each.time < RESET_WINDOW, earlier)


def unannounced(events: Sequence[Event], place: int) -> set[int]:
    """Return the nodes that left the ring at ``place`` without notice. Excerpts and old releases may show only the lost token."""
    for each in takewhile(lambda each: not each.ring, events[place + 1 : place + 6]):
        if each.name == "leave_not_received":
            return set(each.fields["nodes"])
    is_failure = any(each.name == "token_lost" for each in since_last_ring(events, place))
    return members_changed(events[place])[1] if is_failure else set()


def _begins_in_service(events: Sequence[Event]) -> bool:
    """Return whether a record without its start is that of a daemon in a ring, rather than of refused starts."""
    first_run = takewhile(lambda each: each.kind != "start", events)
    return any(each.subsystem != "MAIN" or each.name in _OF_A_RUNNING_DAEMON or _is_fatal_error(each) for each in first_run)


def _is_fatal_error(each: Event) -> bool:
    """A daemon exits like this only after it has logged its start, so that start lies before the record."""
    return each.kind == "stop" and each.fields["status"] in _FATAL_STATUSES


def _pause_before(events: Sequence[Event], place: int) -> Event | None:
    """Return a pause of more than the token timeout after which this was the first ring, unless the token was lost before it."""
    since_ring = list(since_last_ring(events, place))
    for each in since_ring:
        if each.is_long_pause:
            began = each.time - timedelta(milliseconds=each.fields["pause_ms"])
            is_recent = events[place].time - each.time < timedelta(milliseconds=max(10_000, 3 * each.fields["token_ms"]))
            return each if is_recent and not any(it.kind == "token lost" and it.time < began for it in since_ring) else None
    return None
