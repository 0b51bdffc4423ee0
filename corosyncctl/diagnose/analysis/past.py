"""Chooses the incident that ``explain`` describes in full."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final, NamedTuple

from corosyncctl.diagnose.analysis.absence import with_details
from corosyncctl.diagnose.history.explanation import Evidence
from corosyncctl.diagnose.history.outages import LEAD_UP, Outage, outages
from corosyncctl.diagnose.history.timeline import latest_lines, timeline
from corosyncctl.diagnose.model.case import Case

_RELATED: Final = 3


class Past(NamedTuple):
    """The recorded incidents up to a time, the earliest first."""

    outages: list[Outage]
    chosen: Outage | None
    related: list[Outage]
    """The unplanned incidents shortly before the chosen one."""
    timeline: Evidence


def past(case: Case, node: int | None = None, until: datetime | None = None) -> Past:
    """Choose the latest unplanned incident, or else the latest. A planned one is chosen if ``until`` names its very second."""
    found = [
        Outage(tuple(with_details(case, each) for each in outage.departures))
        for outage in outages(case.incidents, case.remarks, node)
        if (until is None or outage.time <= until) and any(each.node in case.names for each in outage.departures)
    ]
    if not found:
        return Past([], None, [], latest_lines(case.history, case.remarks, until))
    unplanned = [each for each in found if not each.is_planned or (until and until - each.time < timedelta(seconds=1))]
    if not until and len(unplanned) > 1 and _is_aftermath(unplanned[-1], unplanned[-2]):
        unplanned.pop()
    chosen = (unplanned or found)[-1]
    since = min(each.since or each.time for each in chosen.departures)
    related = [each for each in unplanned[-1 - _RELATED : -1] if since - each.time <= LEAD_UP]
    departures = [each for outage in (*related, chosen) for each in outage.departures]
    return Past(found, chosen, related, timeline(departures, case.history, case.remarks))


def _is_aftermath(last: Outage, previous: Outage) -> bool:
    """Return whether an incident is only a request to fence, without a result, soon after another one."""
    is_request = all(each.fence and not (each.at or each.fence.done or each.fence.own) for each in last.departures)
    return is_request and last.time - previous.time <= LEAD_UP
