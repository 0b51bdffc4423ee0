"""Finds how rings broke up, from all records together. The result does not depend on which node asks.

Each record has *breaks*: points at which the node lost other members, or its daemon's run ended. Breaks that follow the same ring
belong to one *incident*. They are matched by ring id, not by time, since a node that was paused or reset notices late or never.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cached_property
from itertools import takewhile
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.records import Records

Partition = frozenset[int]
RESET_WINDOW: Final = timedelta(minutes=10)
"""How soon after losing its peers a node that kept quorum must be back from a reset for the two to be related."""
_SAME_TIME: Final = timedelta(seconds=90)
"""How far apart two sides may form their rings, with long timeouts."""
_MEMBERS: Final = re.compile(r"Members\[\d+\]:((?: \d+)+)")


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
    """The incidents in a set of records."""

    def __init__(self, records: Records) -> None:
        """``records`` must be on a common clock."""
        self._records = records
        everyone = frozenset(records).union(
            *(nodes for events in records.values() for each in events for nodes in members_changed(each))
        )
        self._breaks = [each for node, events in records.items() for each in _breaks(node, events, everyone)]
        self._of = {node: [each for each in self._breaks if each.node == node] for node in records}
        self._after = {(each.node, ring): each for each in self._breaks for ring in each.rings}

    def __iter__(self) -> Iterator[Incident]:
        """Yield the incidents, the latest first, once for each of their breaks."""
        return map(self._around, sorted(self._breaks, key=lambda each: (each.time, each.node, each.place), reverse=True))

    def _around(self, known: Break) -> Incident:
        found = {}
        for node in self._records:
            matches = [each for ring in known.rings if (each := self._after.get((node, ring)))]
            matches = matches or [each for each in self._of[node] if _coincide(known, each)]
            if matches or node == known.node:
                found[node] = known if node == known.node else max(matches, key=lambda each: each.place)
        return Incident(found)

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
        events = self._records[end.node]
        changes = [each.kind for each in events[isolation.place : end.place] if each.kind in ("quorate", "no quorum")]
        return changes[-1:] == ["no quorum"] or events[min(end.place, len(events) - 1)].time - isolation.time < RESET_WINDOW


def _coincide(one: Break, other: Break) -> bool:
    """Return whether two breaks belong together although one of the records begins after their last common ring."""
    if one.rings and other.rings:
        return False
    is_opposite = one.node in other.lost and (other.node in one.lost or not one.lost)
    is_opposite |= other.node in one.lost and not other.lost
    return (one.ring is not None and one.ring == other.ring) or (is_opposite and abs(one.time - other.time) < _SAME_TIME)


def _first_members(node: int, events: Sequence[Event], everyone: Partition) -> tuple[Partition, bool]:
    """Return the membership at the beginning of a record, and whether that is only a guess."""
    joined_first, left_first = set[int](), set[int]()
    for each in events:
        if each.kind == "start":
            break
        if listed := _MEMBERS.fullmatch(each.text.strip()):
            return frozenset(map(int, listed[1].split())) - joined_first | left_first, False
        joined, left = members_changed(each)
        left_first |= left - joined_first
        joined_first |= joined - left_first
    return everyone - joined_first | {node}, not joined_first.issuperset({node})


def _breaks(node: int, events: Sequence[Event], everyone: Partition) -> Iterator[Break]:
    """Yield the breaks of a record. In a cluster of several nodes, a run that never met another one ends without a break."""
    members, is_guess = _first_members(node, events, everyone)
    rings, previous = set[str](), None
    is_serving = has_met = ever_met = bool(events) and events[0].kind != "start" and _begins_in_service(events)
    exited = any(each.kind in ("stop", "killed") for each in events[-3:]) and events[-1].kind not in ("start", "ring")
    for place, each in enumerate([*events, *[None] * exited]):
        if each is None or each.kind == "start":
            if (rings or is_serving) and (has_met or not ever_met):
                yield Break(node, place, events[place - 1].time, frozenset(rings), members, previous=previous)
            members, rings, previous, has_met = frozenset({node}), set(), None, False
            is_serving = is_guess = False
        elif each.ring:
            joined, left = members_changed(each)
            if lost := frozenset(left - {node}):
                silent = any(later.name == "leave_not_received" for later in events[place + 1 : place + 3])
                pause = _pause_before(events, place)
                previous = Break(
                    node,
                    place,
                    each.time,
                    frozenset(rings),
                    members | lost,
                    lost,
                    not silent,
                    pause,
                    previous,
                    each.ring,
                    is_guess,
                )
                yield previous
                rings = set()
            previous = None if joined - {node} else previous
            members = members - lost | joined
            has_met |= len(members | lost) > 1
            ever_met |= has_met
            rings.add(each.ring)


def _begins_in_service(events: Sequence[Event]) -> bool:
    """Return whether a record without its start is that of a daemon in a ring, rather than of refused starts."""
    first_run = takewhile(lambda each: each.kind != "start", events)
    return any(each.subsystem != "MAIN" or each.name == "shutdown_signal" for each in first_run)


def _pause_before(events: Sequence[Event], place: int) -> Event | None:
    """Return a pause of more than the token timeout after which this was the first ring, unless the token was lost before it."""
    since_ring = list(
        takewhile(lambda each: each.kind not in ("ring", "start"), map(events.__getitem__, range(place - 1, -1, -1)))
    )
    for each in since_ring:
        if each.name == "process_paused" and 0 < each.fields["token_ms"] < each.fields["pause_ms"]:
            began = each.time - timedelta(milliseconds=each.fields["pause_ms"])
            is_recent = events[place].time - each.time < timedelta(milliseconds=max(10_000, 3 * each.fields["token_ms"]))
            return each if is_recent and not any(it.kind == "token lost" and it.time < began for it in since_ring) else None
    return None
