"""Chooses the incident that ``explain`` describes in full."""

from __future__ import annotations

from datetime import datetime, timedelta
from itertools import takewhile
from typing import Final, NamedTuple

from corosyncctl.diagnose.analysis.absence import EXITS, with_details, with_lead_up
from corosyncctl.diagnose.history.explanation import Evidence, Explanation
from corosyncctl.diagnose.history.outages import LEAD_UP, Outage, outages
from corosyncctl.diagnose.history.quorum_losses import QuorumLoss, quorum_losses, starts_without_quorum
from corosyncctl.diagnose.history.timeline import latest_lines, timeline
from corosyncctl.diagnose.model.observations import Observations
from corosyncctl.logs.times import JITTER

_RELATED: Final = 3
_MEMORABLE: Final = timedelta(days=7)
"""How long a fence takes precedence over later drop-outs."""


class Past(NamedTuple):
    """The recorded incidents up to a time, the earliest first."""

    outages: list[Outage]
    chosen: Outage | None
    related: list[Outage]
    """The incidents that led up to the chosen one."""
    timeline: Evidence


NO_PAST: Final = Past([], None, [], ())


def past(observed: Observations, node: int | None = None, until: datetime | None = None) -> Past:
    """Return the incidents of one node or of all, with the one to describe."""
    found = _outages(observed, node, until)
    if not found:
        return Past([], None, [], latest_lines(observed.history, observed.remarks, until))
    chosen = _choose(observed, found, until)
    return _described(observed, found, chosen, _related(found, chosen))


def last_quorum_loss(observed: Observations, until: datetime | None) -> tuple[QuorumLoss | None, Past]:
    """Return the last loss of quorum, preferably this node's, with the incidents that caused it."""
    losses = [loss for node, events in observed.history.items() for loss in quorum_losses(node, events)]
    starts = (
        start for node, events in observed.history.items() for start in starts_without_quorum(node, events, len(observed.names))
    )
    losses += [start for start in starts if not any(_continues(start, loss) for loss in losses)]
    losses = [loss for loss in losses if until is None or loss.line.time <= until]
    if not losses:
        return None, NO_PAST
    loss = max(losses, key=lambda loss: (loss.node == observed.here, loss.line.time))
    found = _outages(observed, None, until and until + JITTER)
    causes = [outage for outage in found if any(_contributed(departure, loss) for departure in outage.departures)]
    if not causes or loss.line.kind == "start":
        return loss, Past(found, None, [], ((loss.node, loss.line),))
    return loss, _described(observed, found, causes[-1], causes[-1 - _RELATED : -1])


def _continues(start: QuorumLoss, loss: QuorumLoss) -> bool:
    """Return whether a start falls into an earlier loss, which then tells more about the cause."""
    return loss.line.time < start.line.time and (loss.regained is None or start.line.time < loss.regained)


def _contributed(found: Explanation, loss: QuorumLoss) -> bool:
    """Return whether a departure lasted at a loss of quorum. The node that lost it may be the one that was cut off."""
    time = loss.ring.time if loss.ring else loss.line.time
    if found.at is None or found.at > time + JITTER or (found.back and found.back < time):
        return False
    return found.node in loss.absent | loss.left or (found.node == loss.node and time - found.at <= LEAD_UP)


def _outages(observed: Observations, node: int | None, until: datetime | None) -> list[Outage]:
    return [
        Outage(tuple(with_details(observed, departure) for departure in outage.departures))
        for outage in outages(observed.incidents, observed.remarks, node)
        if (until is None or outage.time <= until) and any(departure.node in observed.names for departure in outage.departures)
    ]


def _described(observed: Observations, found: list[Outage], chosen: Outage, related: list[Outage]) -> Past:
    """Look for the first signs, which would take too long for every incident, and add the timeline."""
    told = [Outage(tuple(with_lead_up(observed, departure) for departure in outage.departures)) for outage in (*related, chosen)]
    lines = timeline([departure for outage in told for departure in outage.departures], observed.history, observed.remarks)
    return Past([told[-1] if outage is chosen else outage for outage in found], told[-1], told[:-1], lines)


def _choose(observed: Observations, found: list[Outage], until: datetime | None) -> Outage:
    """Choose the latest unplanned incident, or else the latest. Any is chosen if ``until`` names its very second."""
    if until and until - found[-1].time < timedelta(seconds=1):
        return found[-1]
    unplanned = [outage for outage in found if not outage.is_planned]
    unplanned = [outage for outage in unplanned if not _is_of_stranger(observed, outage)] or unplanned
    if until or not unplanned:
        return (unplanned or found)[-1]
    if len(unplanned) > 1 and _is_aftermath(unplanned[-1], unplanned[-2]):
        unplanned.pop()
    return _fence_before_drop_outs(unplanned) or unplanned[-1]


def _is_of_stranger(observed: Observations, outage: Outage) -> bool:
    """A central syslog also has the resets of hosts that are not nodes."""
    return all(
        departure.node < 0 and not departure.fence and all(line.is_remark for line in observed.history.get(departure.node, ()))
        for departure in outage.departures
    )


def _fence_before_drop_outs(unplanned: list[Outage]) -> Outage | None:
    """Return a recent fence or reset that only drop-outs have followed. It is what the reader has come for."""
    for outage in reversed(unplanned):
        if unplanned[-1].time - outage.time > _MEMORABLE:
            break
        if any(departure.was_reset for departure in outage.departures):
            return outage
        if not all(departure.back and departure.cause not in EXITS and not departure.fence for departure in outage.departures):
            break
    return None


def _related(found: list[Outage], chosen: Outage) -> list[Outage]:
    """Return the incidents shortly before one. A planned stop matters if it left nobody to witness a reset."""
    since = min(departure.since or departure.time for departure in chosen.departures)
    was_alone = any(departure.since and departure.was_reset for departure in chosen.departures)
    earlier = takewhile(lambda outage: outage is not chosen, found)
    recent = [outage for outage in earlier if since - outage.time <= LEAD_UP]
    return [outage for outage in recent if not outage.is_planned or (was_alone and _lasted(outage, since))][-_RELATED:]


def _lasted(outage: Outage, until: datetime) -> bool:
    return any(departure.back is None or departure.back > until for departure in outage.departures)


def _is_aftermath(last: Outage, previous: Outage) -> bool:
    """Return whether an incident is only a request to fence, without a result, soon after another one."""
    is_request = all(departure.fence and not (departure.at or departure.fence.result) for departure in last.departures)
    return is_request and last.time - previous.time <= LEAD_UP
