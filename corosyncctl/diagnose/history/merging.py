"""Merges one host's logs. They overlap, since a message may be in the journal, in syslog and in the program's own file."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from heapq import merge
from typing import NamedTuple

from corosyncctl.diagnose.history.clocks import zone_difference
from corosyncctl.diagnose.history.event import Event
from corosyncctl.logs.times import JITTER


class Stream(NamedTuple):
    """One host's events from one file, in the order of writing. There is at least one."""

    events: list[Event]
    has_zone: bool
    has_year: bool
    host: str = ""
    """The name as it was logged."""


def in_year_of(stream: Stream, references: Sequence[Stream]) -> Stream:
    """Move a log without years to the year in which it meets another log. A copied file's modification time proves nothing."""
    if stream.has_year:
        return stream
    first, last, month = stream.events[0].time, stream.events[-1].time, timedelta(days=31)
    fitting = []
    for other in references:
        years = round((other.events[-1].time - last).days / 365.25)
        for each in (0, years):
            shift = timedelta(days=365.25 * each)
            if first - other.events[-1].time + shift < month and other.events[0].time - last - shift < month:
                fitting.append(each)
    if not (years := min(fitting, key=abs, default=0)):
        return stream
    try:
        times = [each.time.replace(year=each.time.year + years, tzinfo=None).astimezone() for each in stream.events]
    except (ValueError, OverflowError):  # It has a February 29, so it is not of that year.
        return stream
    return stream._replace(events=[replace(each, time=time) for each, time in zip(stream.events, times, strict=True)])


def merged(streams: Iterable[Stream]) -> list[Event]:
    """Return each event once. A file without time zones takes the zone in which its lines match those of another file."""
    seen: dict[object, list[datetime]] = defaultdict(list)
    parts, zone = [], timedelta()
    for stream in sorted(streams, key=lambda each: (not each.has_zone, -len(each.events))):
        matched = _zone(stream.events, seen) if seen else None
        shift = matched if matched is not None else timedelta() if stream.has_zone else zone
        zone = zone if stream.has_zone else shift
        events = [replace(each, time=each.time + shift, shift=shift) for each in stream.events] if shift else stream.events
        if part := list(_unseen(events, seen)):
            parts.append(part)
    parts.sort(key=lambda events: (events[0].time, events[-1].time, -_rotation(events[0].file)))
    # Whole seconds are compared, because some files have no fractions.
    return list(merge(*parts, key=lambda each: int(each.time.timestamp())))


def _rotation(file: str) -> int:
    return next((int(part) for part in file.split(".")[-2:] if part.isdecimal() and len(part) < 4), 0)


def _key(each: Event) -> object:
    if each.is_remark and "target" in each.fields:  # Pacemaker adds details in its own file.
        return each.subsystem, each.name, *(each.fields.get(name) for name in ("target", "reason", "client", "state"))
    return each.ring or each.text.partition(" | ")[0].strip()


def _zone(events: Sequence[Event], seen: dict[object, list[datetime]]) -> timedelta | None:
    """Return the offset at which rings and fences, which do not recur by the clock, coincide with those already seen."""
    offsets = Counter(
        zone_difference(time - each.time, JITTER)
        for each in events
        if each.ring or each.name == "fence_done"
        for time in seen.get(_key(each), [])[-20:]
    )
    del offsets[None]
    return offsets.most_common(1)[0][0] if offsets else None


def _unseen(events: Sequence[Event], seen: dict[object, list[datetime]]) -> Iterator[Event]:
    """Yield the events that no earlier file has, and add them to ``seen``. Some hosts also log every line twice."""
    added: list[tuple[object, datetime]] = []
    for each in events:
        key = _key(each)
        times = seen.get(key, [])
        place = bisect_left(times, each.time - JITTER)
        if (place < len(times) and times[place] - each.time <= JITTER) or added[-1:] == [(key, each.time)]:
            continue
        if each.ring:
            insort(seen[key], each.time)
        added.append((key, each.time))
        yield each
    for key, time in added:
        insort(seen[key], time)
