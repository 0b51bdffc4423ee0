"""Chooses the hosts and periods for which a live ``explain`` reads the system log. The daemons' records date the incidents."""

from __future__ import annotations

import os
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

from corosyncctl.diagnose.history.outages import Outage, outages
from corosyncctl.diagnose.model.observations import Daemon, Observations
from corosyncctl.logs.system_log import Period, SystemLog, fetch
from corosyncctl.ssh import Ssh, TargetHost

INCIDENTS: Final = 10
"""The number of unplanned incidents, and of planned ones, around which the log is read."""
_BEFORE: Final = timedelta(minutes=15)
_AFTER: Final = timedelta(minutes=25)
"""This includes Pacemaker's retry of a failed fence."""
_LONGEST: Final = timedelta(hours=24)


def system_logs(observed: Observations, node: int | None, until: datetime | None) -> dict[int, SystemLog]:
    """Fetch the logs around the incidents of one node or of all: from this host, and from the others if they were asked."""
    if observed.stored_logs is not None:
        return dict(observed.stored_logs)
    if os.environ.get("COROSYNC_INSTANCE"):  # The host's log is not that of one instance among several.
        return {}
    wanted = _periods(observed, node, until or observed.now)
    hosts, found = {}, {}
    for each, name in observed.names.items():
        if each == observed.here or (observed.asked and _has_replied(observed, each)):
            shift = observed.history[each][-1].shift if each in observed.history else timedelta()
            host = TargetHost(name, each, observed.addresses.get(each, ""), local=each == observed.here)
            hosts[host] = [(since - shift, end - shift) for since, end in wanted]
        elif observed.asked and each not in observed.unconfigured:
            found[each] = SystemLog(problem="the node could not be queried")
    return found | {host.id: log for host, log in fetch(Ssh(), hosts).items()}


def _has_replied(observed: Observations, node: int) -> bool:
    """A host that is off has already cost its timeouts."""
    is_own = node not in observed.strangers and node not in observed.unconfigured
    return is_own and (node in observed.records or observed.daemon(node) is not Daemon.UNKNOWN)


def _periods(observed: Observations, node: int | None, until: datetime) -> list[Period]:
    """Return the periods, the most important first. The present is among them, since a fence need not cause a departure."""
    known = [each for each in outages(observed.incidents_until_now, {}, node) if each.time <= until]
    unplanned = [each for each in known if not each.is_planned][-INCIDENTS:]
    planned = [each for each in known if each.is_planned][-INCIDENTS:]
    periods = _around(sorted([until, *(each.time for each in (*unplanned, *planned))]))[::-1]
    for outage in unplanned[-1:]:
        since, end = _whole_absence(outage, until)
        if not any(first <= since and end <= last for first, last in periods):
            periods.append((since, end))
    return periods


def _around(times: Sequence[datetime]) -> list[Period]:
    periods: list[Period] = []
    for time in times:
        overlaps = periods and time - _BEFORE <= periods[-1][1]
        since = periods.pop()[0] if overlaps else time - _BEFORE
        periods.append((since, time + _AFTER))
    return periods


def _whole_absence(outage: Outage, until: datetime) -> Period:
    """A host may stay off for hours, and a reset shows only in its last lines together with its boot."""
    first = outage.departures[0]
    if first.since:
        return max(first.since, first.time - _LONGEST), first.time
    return first.time - _BEFORE, min(first.back or until, first.time + _LONGEST)
