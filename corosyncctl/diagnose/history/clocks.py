"""Puts log files on one clock. They may span months, so each line is corrected by the nearest ring that another node logged."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import accumulate
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.records import Records
from corosyncctl.logs.remarks import BOOTED
from corosyncctl.logs.times import ring_sequence

ZONE_STEP: Final = timedelta(minutes=15)
_RESOLUTION: Final = timedelta(seconds=1)
_SPLIT: Final = timedelta(seconds=10)


def zone_difference(offset: timedelta, tolerance: timedelta) -> timedelta | None:
    """Return the difference between two time zones that accounts for an offset, if there is one."""
    whole = round(offset / ZONE_STEP) * ZONE_STEP
    return whole if abs(offset - whole) <= tolerance and abs(whole) <= timedelta(hours=26) else None


def aligned(records: Records) -> dict[int, list[Event]]:
    """Return the records on the clock that most nodes agree on. Each event's ``shift`` tells how far it was moved."""
    rings = {node: _unique_rings(events) for node, events in records.items()}
    times: dict[str | None, datetime] = {}
    found: dict[int, list[Event]] = {}
    waiting = _by_trust(records, rings)
    while waiting:
        node = next((node for node in waiting if not times.keys().isdisjoint(rings[node])), waiting[0])
        waiting.remove(node)
        events = records[node]
        offsets = {place: times[ring] - events[place].time for ring, place in rings[node].items() if ring in times}
        found[node] = list(_corrected(events, offsets or _across_split(node, events, found)))
        times = {ring: found[node][place].time for ring, place in rings[node].items()} | times
    return dict(sorted(found.items()))


def _unique_rings(events: Sequence[Event]) -> dict[str | None, int]:
    """Return the place of each ring. An id repeats if the cluster was set up again, and then identifies nothing."""
    counts = Counter(each.ring for each in events)
    return {each.ring: place for place, each in enumerate(events) if each.ring and counts[each.ring] == 1}


def _by_trust(records: Records, rings: dict[int, dict[str | None, int]]) -> list[int]:
    """Order the nodes by how often their clock is in the minority, then by their restarts."""
    times = defaultdict(list)
    for node, places in rings.items():
        for ring, place in places.items():
            times[ring].append((records[node][place].time, node))
    odd = Counter[int]()
    for seen in times.values():
        if len(seen) > 2:
            median = sorted(seen)[len(seen) // 2][0]
            odd.update(node for time, node in seen if abs(time - median) > _RESOLUTION)
    return sorted(records, key=lambda node: (odd[node], sum(each.kind == "start" for each in records[node]), node))


def _across_split(node: int, events: Sequence[Event], others: Records) -> dict[int, timedelta]:
    """Detect another time zone without a common ring: the two sides of a split form rings with the same sequence number."""
    losses = {
        ring_sequence(each.ring): each.time
        for record in others.values()
        for each in record
        if each.ring and node in members_changed(each)[1]
    }
    return {
        place: offset
        for place, each in enumerate(events)
        if each.ring and members_changed(each)[1] and (time := losses.get(ring_sequence(each.ring)))
        if (offset := zone_difference(time - each.time, _SPLIT))
    }


def _corrected(events: Sequence[Event], offsets: dict[int, timedelta]) -> Iterator[Event]:
    """Apply to each event the nearest offset, preferably one of the same boot."""
    if all(abs(offset) <= _RESOLUTION for offset in offsets.values()):
        yield from events
        return
    places, boots = sorted(offsets), list(accumulate(int(each.name == BOOTED) for each in events))
    for place, each in enumerate(events):
        after = bisect_left(places, place)
        around = places[max(after - 1, 0) : after + 1]
        offset = offsets[min((boots[near] != boots[place], abs(events[near].time - each.time), near) for near in around)[2]]
        yield replace(each, time=each.time + offset, shift=each.shift + offset) if abs(offset) > _RESOLUTION else each
