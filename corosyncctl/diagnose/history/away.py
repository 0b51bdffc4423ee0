"""Finds when a node stopped being a witness of another node's absence.

While a node is down, paused or cut off, the missing node can return and leave again for another reason. So the departure in its
record no longer explains the present absence.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

from corosyncctl.diagnose.history.departure import rejoin
from corosyncctl.diagnose.history.incident import Incidents


def first_away(incidents: Incidents, witness: int, missing: int, after: datetime) -> datetime | None:
    """Return when ``witness`` first restarted, or dropped out of the cluster, after ``missing`` had left at ``after``.

    An isolation counts only once it has ended, since until then it may just as well be a failure of the others.
    """
    events = incidents.records.get(witness, [])
    starts = (event.time for event in events if event.kind == "start" and event.time > after)
    return min((*starts, *_isolations(incidents, witness, missing, after)), default=None)


def _isolations(incidents: Incidents, witness: int, missing: int, after: datetime) -> Iterator[datetime]:
    for incident in incidents:
        own = incident.breaks.get(witness)
        if own is None or own.time <= after or missing in own.lost:
            continue
        if witness in incident.left | incident.possibly_cut_off and rejoin(incidents.records[witness], own.place, own.lost):
            yield own.time
