"""Lists all recorded departures, grouped by incident."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from corosyncctl.diagnose.history.departure import MARGIN, in_incident
from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.history.explanation import Cause, Explanation
from corosyncctl.diagnose.history.fencing import with_remarks
from corosyncctl.diagnose.history.incident import Break, Incident, Incidents
from corosyncctl.diagnose.history.records import Records

LEAD_UP: Final = timedelta(minutes=2)
"""How long before an incident a line or another incident is taken to be of interest."""


class Outage(NamedTuple):
    """The explained departures of one incident."""

    departures: tuple[Explanation, ...]

    @property
    def time(self) -> datetime:
        """When the first node left."""
        return self.departures[0].time

    @property
    def is_planned(self) -> bool:
        """Whether all nodes were shut down cleanly, and none was fenced or reset."""
        return all(each.cause is Cause.STOPPED and not each.fence and not each.was_reset for each in self.departures)


def outages(incidents: Incidents, remarks: Records, node: int | None = None) -> list[Outage]:
    """Return the outages of one node or of all, the earliest first."""
    found = with_remarks(_without_repeats(list(_departures(incidents, node))), remarks, incidents.records)
    groups: list[list[Explanation]] = []
    for each in sorted((each for each in found if node in (None, each.node)), key=lambda each: (each.time, each.node)):
        if not groups or not _belongs_to(each, groups[-1]):
            groups.append([])
        groups[-1].append(each)
    return [Outage(tuple(group)) for group in groups]


def _belongs_to(found: Explanation, group: Sequence[Explanation]) -> bool:
    first = group[0]
    if any(found.node == other.node for other in group):
        return False
    if found.since and first.since and found.log_ends and first.log_ends:  # Hosts that fail together boot at their own pace.
        return found.since < first.time and abs(found.since - first.since) <= LEAD_UP
    return found.time - first.time <= MARGIN


def completed(found: Explanation, incidents: Incidents, remarks: Records) -> Explanation:
    """Add the remarks to a node's last departure. The earlier departures take part, so that they keep their own fences."""
    if not remarks or found.at is None:
        return found
    since = found.since or found.at
    earlier = [each for each in _without_repeats(list(_departures(incidents, found.node))) if each.time < since - MARGIN]
    own = (each for each in with_remarks([*earlier, found], remarks, incidents.records) if each.node == found.node)
    return next((each for each in own if each.at and since <= each.at <= found.at), found)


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
