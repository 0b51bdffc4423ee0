"""Prepares the nodes' records for comparison: only the serving daemon's events, on one clock that never steps."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Final

from corosyncctl.diagnose.history.event import Event
from corosyncctl.logs.times import JITTER

Records = Mapping[int, list[Event]]
"""Each node's events in the order of writing, by node id."""
ALREADY_RUNNING: Final = 18
"""The exit status of a daemon that finds another one running."""
_SERVING: Final = ("SERV", "QB", "CFG", "CPG", "QUORUM", "VOTEQ", "KNET")
UNKNOWN_GAP: Final = timedelta(minutes=10)
"""The time assumed to have passed across a backward step in a log without uptimes. Earlier events are then no longer recent."""


def prepared(records: Records, here: int, running: Collection[int] = ()) -> dict[int, list[Event]]:
    """Return the records on the present clock of ``here``. ``running`` lists the nodes whose daemon is known to be running."""
    own = {node: without_steps(of_the_daemon(events, running=node in running)) for node, events in sorted(records.items())}
    offsets = _offsets({node: [each for each in events[exact:] if each.ring] for node, (events, exact) in own.items()})
    shifts = {node: offsets[node] - offsets.get(here, timedelta()) for node in own}
    return {node: [_moved(each, shifts[node]) for each in events] for node, (events, _) in own.items() if events}


def during(events: Sequence[Event], since: datetime, until: datetime) -> Sequence[Event]:
    """Return the events in a closed interval. They must be in chronological order."""
    return events[bisect_left(events, since, key=_time) : bisect_right(events, until, key=_time)]


def _time(event: Event) -> datetime:
    return event.time


def moved_along(remarks: Sequence[Event], record: Sequence[Event]) -> list[Event]:
    """Correct the times of a host's remarks like that of the nearest event in its ``prepared`` record."""
    shifts = sorted((each.time - each.shift, each.shift) for each in record)
    found = []
    for each in remarks:
        logged = each.time - each.shift
        place = bisect_left(shifts, (logged,))
        around = [(abs(time - logged), shift) for time, shift in shifts[max(place - 1, 0) : place + 1]]
        found.append(_moved(each, min(around)[1] - each.shift) if around else each)
    return sorted(found, key=_time)


def _moved(event: Event, shift: timedelta) -> Event:
    return replace(event, time=event.time + shift, shift=event.shift + shift) if shift else event


def of_the_daemon(events: Sequence[Event], *, running: bool = False) -> list[Event]:
    """Drop the events of processes that came and went beside the daemon, such as a second start or ``corosync -t``."""
    serving = {(each.boot, each.pid) for each in events if each.kind == "ring"}
    dropped: set[int] = set()
    for place, each in enumerate(events):
        if each.kind != "stop":
            continue
        stranger = bool(each.pid) and (each.boot, each.pid) not in serving
        if each.fields["status"] == ALREADY_RUNNING or (stranger and _ran_beside(events, place, running)):
            dropped.update(_lines_of_visit(events, place))
    return [each for place, each in enumerate(events) if place not in dropped]


def _ran_beside(events: Sequence[Event], stop: int, running: bool) -> bool:
    """Return whether a process that never formed a ring exited while an earlier one went on serving."""
    visit = _lines_of_visit(events, stop)
    if not events[stop].fields["status"] and not any(events[place].kind == "start" for place in visit):
        # A process that only checks the configuration runs no service, and is not told to shut down.
        return not any(events[place].subsystem in _SERVING or events[place].name == "shutdown_signal" for place in visit)
    daemon = next((each for each in reversed(events[:stop]) if each.kind == "ring"), None)
    later = events[stop + 1 :]
    if daemon is None or daemon.boot != events[stop].boot:
        return False
    return any(each.pid == daemon.pid for each in later) or (running and not any(each.kind == "ring" for each in later))


def _lines_of_visit(events: Sequence[Event], stop: int) -> list[int]:
    """Return the places of an exit and of the lines that led to it. The start may have the pid from before the fork."""
    exit_, found = events[stop], [stop]
    for place in range(stop - 1, -1, -1):
        each = events[place]
        if exit_.time - each.time > JITTER and (not exit_.pid or each.pid != exit_.pid):
            break
        if each.kind == "ring" and each.pid == exit_.pid:
            break
        if each.kind == "start" or (each.pid == exit_.pid if exit_.pid else each.subsystem == "MAIN"):
            found.append(place)
        if each.kind == "start":
            break
    return found


def without_steps(events: Sequence[Event]) -> tuple[list[Event], int]:
    """Move the events before each step of the clock to the clock of the last event.

    Also return the index from which the times are exact. The size of a step is known only from uptimes.
    """
    found, shift, exact = list(events[-1:]), timedelta(), 0
    for later, earlier in pairwise(reversed(events)):
        if earlier.boot != later.boot:
            shift = timedelta()
        if earlier.boot == later.boot and earlier.up is not None and later.up is not None and later.up > earlier.up - 1:
            step = later.time - earlier.time - timedelta(seconds=later.up - earlier.up)
            shift += step if abs(step) > JITTER else timedelta()
        elif (overlap := earlier.time + shift - found[-1].time) > JITTER:
            shift -= overlap + UNKNOWN_GAP
            exact = exact or len(events) - len(found)
        found.append(_moved(earlier, shift))
    return found[::-1], exact


def _offsets(rings: Records) -> dict[int, timedelta]:
    """Return each record's offset from a common clock, using the fact that all members install a ring at the same moment.

    The latest common ring counts, because a text log does not show a forward step. No offset depends on which node asks.
    """
    offsets: dict[int, timedelta] = {}
    times: dict[str | None, datetime] = {}
    for node in sorted(rings, key=lambda node: (-len(rings[node]), node)):
        offsets[node] = next((times[each.ring] - each.time for each in reversed(rings[node]) if each.ring in times), timedelta())
        times = {each.ring: each.time + offsets[node] for each in rings[node]} | times
    return offsets
