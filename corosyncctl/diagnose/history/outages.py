"""Lists all recorded departures, grouped by incident, and selects the lines that show one."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from corosyncctl.diagnose.history.departure import MARGIN, in_incident
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.history.explanation import Cause, Evidence, Explanation
from corosyncctl.diagnose.history.fencing import with_remarks
from corosyncctl.diagnose.history.incident import RESET_WINDOW, Break, Incident, Incidents
from corosyncctl.diagnose.history.records import Records
from corosyncctl.logs.levels import ROUTINE, UNKNOWN

LEAD_UP: Final = timedelta(minutes=2)
"""How long before an incident a line or another incident is taken to be of interest."""
_ALIKE: Final = 3
"""The number of lines of one kind that a timeline has for each side, besides the evidence."""
_NOISE: Final = ("has no active links", "not enabled by", "missing a recovery key")


class Outage(NamedTuple):
    """The explained departures of one incident."""

    departures: tuple[Explanation, ...]

    @property
    def time(self) -> datetime:
        """When the first node left."""
        return self.departures[0].time

    @property
    def is_planned(self) -> bool:
        """Whether all nodes were shut down cleanly, and none was fenced."""
        return all(each.cause is Cause.STOPPED and not each.fence for each in self.departures)


def outages(incidents: Incidents, remarks: Records, node: int | None = None) -> list[Outage]:
    """Return the outages of one node or of all, the earliest first."""
    found = with_remarks(_without_repeats(list(_departures(incidents, node))), remarks, incidents.records)
    groups: list[list[Explanation]] = []
    for each in sorted((each for each in found if node in (None, each.node)), key=lambda each: (each.time, each.node)):
        if not groups or each.time - groups[-1][0].time > MARGIN or any(each.node == other.node for other in groups[-1]):
            groups.append([])
        groups[-1].append(each)
    return [Outage(tuple(group)) for group in groups]


def _departures(incidents: Incidents, asked: int | None) -> Iterator[Explanation]:
    seen: set[tuple[int, Break]] = set()
    for incident in incidents:
        nodes = _subjects(incident) if asked is None else (incident.left | incident.possibly_cut_off) & {asked}
        for node in nodes:
            origin = incidents.origin(incident, node)
            keys = {(node, each) for each in origin.breaks.values() if node == each.node or node in each.lost}
            if keys and seen.isdisjoint(keys):
                yield in_incident(incidents, origin, node)
            seen |= keys


def _subjects(incident: Incident) -> frozenset[int]:
    """Return the nodes that left. If only a minority's logs are at hand, that is the minority, not all the others."""
    minority = incident.possibly_cut_off
    return minority.intersection(incident.breaks) if 0 < len(minority) < len(incident.left) else incident.left


def _without_repeats(departures: Sequence[Explanation]) -> list[Explanation]:
    """Drop the end of a run that is already part of an earlier departure of the node."""
    found, ends = [], set[tuple[int, Event]]()
    for each in sorted(departures, key=lambda each: (each.time, bool(each.since))):
        own = {line for line in each.last.evidence if line[0] == each.node and line[1].kind in ("start", "stop")}
        if any(node != each.node for node, _ in each.evidence) or ends.isdisjoint(own):
            found.append(each)
        ends |= own
    return found


def timeline(departures: Sequence[Explanation], records: Records, remarks: Records) -> Evidence:
    """Return the evidence, and the other lines of note from shortly before the departures until the nodes were back."""
    nodes, first = {each.node for each in departures}, min(each.time for each in departures)
    since = min([first, *(each.fence.begun for each in departures if each.fence)]) - LEAD_UP
    since -= RESET_WINDOW * any(each.since for each in departures)
    until = max(min(each.back or each.time + RESET_WINDOW, each.time + RESET_WINDOW) for each in departures)
    nodes = set(sorted(nodes)[:_ALIKE])  # Each of these has its own lines, and all other nodes share theirs.
    cited = {
        line
        for each in departures
        for line in (*each.evidence, *each.last.evidence)
        if each.since or line[1].name or _is_of_note(line[1])
    }
    chosen, texts, counts = set(cited), {(node if node in nodes else 0, _gist(each)) for node, each in cited}, Counter[object]()
    lines = [line for line in _in_order(records, remarks) if since <= line[1].time <= until or line in cited]
    restarts = {node: each.time for node, each in reversed(lines) if each.kind == "start" and each.time >= first}
    counts.update((node if node in nodes else 0, each.name) for node, each in cited if each.is_remark)
    returns = {each.back for each in departures}
    for node, each in sorted(lines, key=lambda line: abs(line[1].time - first)):
        side = node if node in nodes else 0
        is_startup = node in restarts and each.time >= restarts[node] and each.kind != "start"
        is_startup |= (each.time < first and _is_arrival(each)) or (each.kind == "start" and node < 0 and not side)
        if each.ring and each.time in returns and set(each.fields["joined"]) - {node}:
            returns.remove(each.time)
            chosen.add((node, each))
        elif _is_of_note(each) and not is_startup and (side, _gist(each)) not in texts and counts[side, each.name] < _room(each):
            chosen.add((node, each))
            counts[side, each.name] += 1
        else:
            continue
        texts.add((side, _gist(each)))
    return tuple(line for line in dict.fromkeys(lines) if line in chosen)


def latest_lines(records: Records, remarks: Records, until: datetime | None) -> Evidence:
    """Return the last lines of note of each kind, for logs without an incident."""
    lines = [line for line in _in_order(records, remarks) if _is_of_note(line[1]) and (not until or line[1].time <= until)]
    places = defaultdict(list)
    for place, (_, each) in enumerate(lines):
        places[each.name].append(place)
    return tuple(lines[place] for place in sorted(place for alike in places.values() for place in alike[-_ALIKE:]))


def _in_order(records: Records, remarks: Records) -> list[tuple[int, Event]]:
    lines = [(node, each) for source in (records, remarks) for node, events in source.items() for each in events]
    return sorted(lines, key=lambda line: (line[1].time, line[0], line[1].file, line[1].number))


def _gist(each: Event) -> str:
    return each.text if each.name else each.text.partition(":")[0]


def _is_arrival(each: Event) -> bool:
    return each.kind in ("start", "quorate", "link up") or bool(each.ring and each.fields["joined"] and not each.fields["left"])


def _room(each: Event) -> int:
    if each.name in ("fence_scheduled", "fence_requested", "fence_done", "peer_state", "token_late", "link_up"):
        return 1
    return _ALIKE


def _is_of_note(each: Event) -> bool:
    if each.is_remark:
        return each.fields.get("state") != "member"
    if each.name:
        return each.is_notable() or each.name in ("shutdown_signal", "leave_not_received", "link_lossy", "pair_unreachable")
    if each.text.startswith(("Retransmit List", "The network interface is down", "A processor joined or left")):
        return True
    return each.level not in (*ROUTINE, UNKNOWN) and not any(text in each.text for text in _NOISE)
