"""Selects the lines that show an incident."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.explanation import Evidence, Explanation
from corosyncctl.diagnose.history.incident import RESET_WINDOW
from corosyncctl.diagnose.history.outages import LEAD_UP
from corosyncctl.diagnose.history.records import Records
from corosyncctl.logs.levels import ROUTINE, UNKNOWN
from corosyncctl.logs.remarks import LAST_LINE, LINK_REPAIRED, RETRANSMITS

_ALIKE: Final = 3
"""The number of lines of one kind that a timeline has for each side, besides the evidence."""
_OF_EVERY_START: Final = ("confinement_incomplete", "memory_lock_denied", "resource_without_recovery", "watchdog_off")
_NOISE: Final = ("has no active links", "not enabled by", "missing a recovery key")


class _Selection:
    """The chosen lines. Each of the first few departed nodes is a side with its own quota, and all others share side 0."""

    def __init__(self, departed: Collection[int]) -> None:
        self.lines: set[tuple[int, Event]] = set()
        self._sides = sorted(departed)[:_ALIKE]
        self._texts: set[tuple[int, str]] = set()
        self._counts: Counter[tuple[int, str]] = Counter()

    def side(self, node: int) -> int:
        return node if node in self._sides else 0

    def add(self, node: int, each: Event, *, counts: bool) -> None:
        self.lines.add((node, each))
        self._texts.add((self.side(node), _gist(each)))
        if counts:
            self._counts[self.side(node), each.name] += 1

    def offer(self, node: int, each: Event) -> None:
        """Add a line, unless its side already has the same text, or enough lines of its kind."""
        side = self.side(node)
        if (side, _gist(each)) not in self._texts and self._counts[side, each.name] < _room(each):
            self.add(node, each, counts=True)


def timeline(departures: Sequence[Explanation], records: Records, remarks: Records) -> Evidence:
    """Return the evidence, and the other lines of note from shortly before the departures until the nodes were back."""
    selection = _Selection({each.node for each in departures})
    for node, each in set(_cited(departures)):
        selection.add(node, each, counts=each.is_remark)
    since, until = _period(departures)
    lines = [line for line in _in_order(records, remarks) if since <= line[1].time <= until or line in selection.lines]
    _add_context(selection, lines, departures)
    return without_copies(line for line in lines if line in selection.lines)


def without_copies(lines: Iterable[tuple[int, Event]]) -> Evidence:
    """Return each line once. A few are both in the daemon's record and among the remarks."""
    return tuple({(node, each.time, each.text): (node, each) for node, each in lines}.values())


def _cited(departures: Sequence[Explanation]) -> Iterator[tuple[int, Event]]:
    """Yield the evidence. A routine line matters only as the last sign of life of a node that nobody saw leave."""
    for departure in departures:
        fence = departure.fence
        was_struck = fence and fence.is_cause and fence.motive
        for node, each in (*departure.evidence, *departure.last.evidence):
            if was_struck and each.name == LAST_LINE:  # What a member happened to log as it was fenced explains nothing.
                continue
            if departure.since or each.name or _is_of_note(each):
                yield node, each


def _period(departures: Sequence[Explanation]) -> tuple[datetime, datetime]:
    """Return the interval from which lines other than the evidence are taken."""
    beginnings, ends = [], []
    for each in departures:
        beginnings.append(min(each.time, each.fence.begun) if each.fence else each.time)
        if each.since and each.log_ends:
            beginnings.append(each.since)
        limit = each.time + RESET_WINDOW
        ends.append(min(each.back or limit, limit))
    since = min(beginnings) - LEAD_UP
    if any(each.since and not each.log_ends for each in departures):  # Without a witness, a departure is dated by the restart.
        since -= RESET_WINDOW
    return since, max(ends)


def _add_context(selection: _Selection, lines: Sequence[tuple[int, Event]], departures: Sequence[Explanation]) -> None:
    """Add the rings in which the nodes returned, and fill the quotas with the lines nearest to the first departure."""
    first = min(each.time for each in departures)
    restarts = _first_restarts(lines, first)
    returns = {each.back for each in departures}
    for node, each in sorted(lines, key=lambda line: abs(line[1].time - first)):
        if each.time in returns and members_changed(each)[0] - {node}:
            returns.remove(each.time)
            selection.add(node, each, counts=False)
        elif _is_start_of_stranger(selection, node, each) or _is_startup(each, first, restarts.get(node)):
            continue
        elif _is_of_note(each) and each.name != LAST_LINE:  # Those that matter are evidence.
            selection.offer(node, each)


def _first_restarts(lines: Sequence[tuple[int, Event]], since: datetime) -> dict[int, datetime]:
    return {node: each.time for node, each in reversed(lines) if each.kind == "start" and each.time >= since}


def _is_start_of_stranger(selection: _Selection, node: int, each: Event) -> bool:
    """A central syslog also has the boots of hosts that are not nodes."""
    return each.kind == "start" and node < 0 and not selection.side(node)


def _is_startup(each: Event, departure: datetime, restart: datetime | None) -> bool:
    """What a node logs as it joins, before the incident or after it, says nothing about the cause."""
    if each.time < departure:
        return _is_arrival(each)
    return restart is not None and each.time >= restart and each.kind != "start"


def latest_lines(records: Records, remarks: Records, until: datetime | None) -> Evidence:
    """Return the last lines of note of each kind, for logs without an incident."""
    lines = [line for line in _in_order(records, remarks) if _is_of_note(line[1]) and (not until or line[1].time <= until)]
    places = defaultdict(list)
    for place, (_, each) in enumerate(lines):
        places[each.name].append(place)
    return without_copies(lines[place] for place in sorted(place for alike in places.values() for place in alike[-_ALIKE:]))


def _in_order(records: Records, remarks: Records) -> list[tuple[int, Event]]:
    lines = [(node, each) for source in (records, remarks) for node, events in source.items() for each in events]
    return sorted(lines, key=lambda line: (line[1].time, line[0], line[1].file, line[1].number))


def _gist(each: Event) -> str:
    return each.text if each.name else each.text.partition(":")[0]


def _is_arrival(each: Event) -> bool:
    return each.kind in ("start", "quorate", "link up") or bool(each.ring and each.fields["joined"] and not each.fields["left"])


def _room(each: Event) -> int:
    if each.name in ("fence_scheduled", "fence_requested", "fence_done", "peer_state", "token_late", "link_up", "host_stopping"):
        return 1
    return _ALIKE


def _is_of_note(each: Event) -> bool:
    if each.is_remark:
        return each.fields.get("state") != "member" and each.name not in (RETRANSMITS, LINK_REPAIRED)
    if each.name in _OF_EVERY_START or any(text in each.text for text in _NOISE):
        return False
    if each.name:
        return each.is_notable() or each.name in ("shutdown_signal", "leave_not_received", "link_lossy", "pair_unreachable")
    if each.text.startswith(("Retransmit List", "The network interface is down", "A processor joined or left")):
        return True
    return each.level not in (*ROUTINE, UNKNOWN)
