"""Relates the daemon's deaths and the host's resets to the departures. One that belongs to none is an incident of its own."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.explanation import Cause, Confidence, Explanation
from corosyncctl.diagnose.history.host_log import is_reset, last_logged
from corosyncctl.diagnose.history.incident import RESET_WINDOW
from corosyncctl.diagnose.history.records import Records, during
from corosyncctl.logs.remarks import BOOTED, DYING_LINE, LAST_LINE, LAST_LINES_QUOTED
from corosyncctl.logs.times import JITTER

NOTICED: Final = timedelta(seconds=90)
"""How long the ring may take to notice that a node is gone."""
OPEN: Final = (Cause.UNKNOWN, Cause.SILENCE, Cause.ENDED, Cause.HOST_FAILED)
"""The causes that say only that a node vanished. No other cause is ever replaced."""
_SOON: Final = timedelta(seconds=10)


def with_failures(departures: Sequence[Explanation], remarks: Records, records: Records) -> dict[int, list[Explanation]]:
    """Return each node's departures in order, completed by its host's own log."""
    by_node: dict[int, list[Explanation]] = defaultdict(list)
    for each in sorted(departures, key=_time):
        by_node[each.node].append(each)
    for node, events in remarks.items():
        own, record = by_node[node], records.get(node, [])
        for place, line in enumerate(events):
            if line.name == "daemon_died":
                _add_death(own, _death(node, line, events), record)
            elif is_reset(line):
                _add_reset(own, _reset(node, line, events[max(place - LAST_LINES_QUOTED, 0) : place]), record)
        own[:] = [_unless_alive(each, events) for each in own]
    return by_node


def _time(found: Explanation) -> datetime:
    return found.time


def _death(node: int, death: Event, remarks: Sequence[Event]) -> Explanation:
    lines = [(node, each) for each in during(remarks, death.time - _SOON, death.time) if each.name == DYING_LINE]
    return Explanation(node, Cause.DAEMON_FAILED, Confidence.CERTAIN, death.time).citing(*lines, (node, death))


def _reset(node: int, boot: Event, before: Sequence[Event]) -> Explanation:
    last = last_logged(boot)
    lines = [(node, each) for each in before if each.name == LAST_LINE or last - each.time <= _SOON]
    found = Explanation(node, Cause.HOST_FAILED, Confidence.LIKELY, boot.time, since=last, log_ends=last)
    return found.citing(*lines, (node, boot))


def _add_death(departures: list[Explanation], death: Explanation, record: Sequence[Event]) -> None:
    following = bisect_left(departures, death.time - JITTER, key=_time)
    if following < len(departures) and _vanished_at(departures[following], death.time):
        departures[following] = _caused_by_death(departures[following], death)
    elif following and _is_still_out(departures[following - 1], death.time, death.time):
        departures[following - 1] = _followed_by_death(departures[following - 1], death)
    else:
        insort(departures, _with_return(death, record), key=_time)


def _vanished_at(found: Explanation, time: datetime) -> bool:
    """Return whether a departure that was noticed after this time may have begun at it."""
    return (found.since or (found.silent or found.time - NOTICED) - _SOON) <= time


def _is_still_out(found: Explanation, last_seen: datetime, time: datetime) -> bool:
    """Return whether an absence lasted until ``time``, and was still recent when the host was last seen running."""
    return (found.back is None or time < found.back) and last_seen - found.time <= RESET_WINDOW


def _caused_by_death(found: Explanation, death: Explanation) -> Explanation:
    if found.cause not in (*OPEN, Cause.DAEMON_FAILED):
        return found.citing(*death.evidence)
    then = found.last if found.last.cause is Cause.HOST_FAILED else None
    if found.since:
        found = replace(found, at=death.time, since=None)
    return replace(found, cause=death.cause, confidence=death.confidence, then=then).citing(*death.evidence)


def _followed_by_death(found: Explanation, death: Explanation) -> Explanation:
    """systemd reports a crash only once the core is written, which can take longer than the ring needs to notice it."""
    is_dump = any("code=dumped" in each.text for _, each in death.evidence)
    if is_dump and found.cause in OPEN and not found.log_ends and death.time - found.time <= NOTICED:
        return _caused_by_death(found, replace(death, confidence=Confidence.LIKELY))
    return found.citing(*death.evidence)


def _add_reset(departures: list[Explanation], reset: Explanation, record: Sequence[Event]) -> None:
    following = bisect_left(departures, reset.time, key=_time)
    for place in (following, following - 1):
        if 0 <= place < len(departures) and _ends_in(departures[place], reset):
            found = _with_reset(departures[place], reset)
            departures[place] = _with_return(found, record) if found.since and not found.back else found
            return
    insort(departures, _with_return(reset, record), key=_time)


def _ends_in(found: Explanation, reset: Explanation) -> bool:
    """Return whether this is the first reset of an absence."""
    if found.log_ends:
        return False
    if found.time >= reset.time:  # Nobody saw the node leave, or it booted faster than the ring noticed.
        return (found.since or found.silent or found.time) <= reset.time
    if found.then and found.then.since and found.then.since <= reset.time <= found.then.time:
        return True
    return _is_still_out(found, reset.since or reset.time, reset.time)


def _with_reset(found: Explanation, reset: Explanation) -> Explanation:
    found = replace(found, log_ends=reset.log_ends)
    # A host that was still logging does not tell how its daemon had left, which may have been a clean stop.
    has_outlived = reset.since is not None and found.time < reset.since
    if found.cause not in OPEN or (has_outlived and (found.since or found.cause is Cause.UNKNOWN)):
        return replace(found, then=found.then or reset).citing(*reset.evidence)
    if found.since and reset.since:  # The daemon's last line may be weeks older than the host's.
        recent = tuple(line for line in found.evidence if line[1].time >= reset.since - RESET_WINDOW)
        found = replace(found, since=max(found.since, reset.since), at=min(found.time, reset.time), evidence=recent)
    if found.cause is not Cause.HOST_FAILED:
        found = replace(found, cause=reset.cause, confidence=reset.confidence, then=None)
    return found.citing(*reset.evidence)


def _with_return(found: Explanation, record: Sequence[Event]) -> Explanation:
    """Add the first later ring that has another node. A daemon's first ring has only itself, whose id may be unknown."""
    joined = set[int]()
    for place in range(bisect_left(record, found.time, key=lambda each: each.time), len(record)):
        joined |= members_changed(record[place])[0]
        if len(joined) > 1:
            return replace(found, back=record[place].time)
    return found


def _unless_alive(found: Explanation, own: Sequence[Event]) -> Explanation:
    """Make a reset the sequel if other programs were still logging on the host after it had left."""
    if found.cause is not Cause.HOST_FAILED or found.since or found.detail:
        return found
    boots = [each.time for _, each in found.evidence if each.name == BOOTED]
    if not boots or not any(each.time > found.time for each in during(own, found.time, boots[0] - JITTER)):
        return found
    return replace(found, cause=Cause.SILENCE, then=found)
