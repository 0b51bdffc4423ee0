"""Tells which absences in the page's timeline began with a clean shutdown."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf

from corosyncctl.diagnose.history.away import first_away
from corosyncctl.diagnose.history.departure import in_incident
from corosyncctl.diagnose.history.explanation import Cause
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.monitor.sampler import Membership


def stopped_during(observed: Observations, memberships: Sequence[Membership], now: float) -> list[list[int]]:
    """Return the nodes that were stopped on purpose during each membership. Without a flight record, none is known."""
    stops = list(_stops(observed))
    ends = [*(each.time for each in memberships[1:]), now]
    found = []
    for membership, end in zip(memberships, ends, strict=False):
        middle = (membership.time + end) / 2  # The sampler and the record time a change slightly differently.
        found.append(sorted({node for node, left, back in stops if left <= middle < back}))
    return found


def _stops(observed: Observations) -> Iterator[tuple[int, float, float]]:
    """Yield the node, the start and the end of each stop that this node has seen. What followed its own absence is unknown."""
    for incident in observed.incidents:
        if (seen := incident.breaks.get(observed.here)) is None:
            continue
        for node in seen.lost:
            departure = in_incident(observed.incidents, incident, node, observed.here)
            if departure.cause is Cause.STOPPED:
                ends = departure.back, first_away(observed.incidents, observed.here, node, seen.time)
                yield node, seen.time.timestamp(), min((end.timestamp() for end in ends if end), default=inf)
