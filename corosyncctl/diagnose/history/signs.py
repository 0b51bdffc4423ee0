"""Finds the first sign of trouble before a departure. It is quoted, and never changes the cause."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from corosyncctl.diagnose.history.event import Event
from corosyncctl.diagnose.history.explanation import Cause, Explanation, Fence
from corosyncctl.diagnose.history.failures import OPEN
from corosyncctl.diagnose.history.identity import short
from corosyncctl.diagnose.history.outages import LEAD_UP
from corosyncctl.diagnose.history.records import Records, during
from corosyncctl.logs.remarks import DYING_LINE, LINK_REPAIRED, RETRANSMITS
from corosyncctl.logs.times import JITTER

_LONG_BEFORE: Final = timedelta(minutes=10)
"""How long a failed resource may take to stop, and how far back a message is looked for to see whether it is usual."""
_JUST_BEFORE: Final = timedelta(seconds=15)
_HARMLESS: Final = re.compile(r"\b(?:veth|tap|vnet|fwbr|fwpr|fwln|docker|virbr)\w|Memory cgroup|watchdog did not stop")
"""Guests and containers cause the first of these all day. The last is part of every reboot."""

_Lines = Iterator[tuple[int, Event]]


def with_first_sign(found: Explanation, name: str, records: Records, remarks: Records) -> Explanation:
    """Add the earliest line of trouble that can bear on this kind of departure. ``name`` is the node's."""
    sign = min(_signs(found, name, records, remarks), key=lambda line: line[1].time, default=None)
    return replace(found, sign=sign).citing(sign) if sign else found


def _signs(found: Explanation, name: str, records: Records, remarks: Records) -> _Lines:
    fence = found.fence
    if fence and (fence.is_cause or not found.at) and not fence.is_own_decision:
        yield from _failed_operations(fence, found.node, name, remarks)
        if not found.at:
            yield from _reports_of_loss(fence, name, remarks)
    elif found.cause is Cause.DAEMON_FAILED:
        yield from _reports_of_death(found)
    elif (found.at or fence) and found.cause in (*OPEN, Cause.NETWORK, Cause.BROKEN_PAIR, Cause.NOT_SCHEDULED):
        own = _own_trouble(found, records.get(found.node, []), remarks.get(found.node, []))
        yield from ((found.node, each) for each in own)


def _reports_of_death(found: Explanation) -> _Lines:
    """Only the daemon or the kernel gives the reason, although the journal may stamp systemd's report earlier."""
    lines = [line for line in found.evidence if line[1].name in (DYING_LINE, "daemon_died")]
    yield from [line for line in lines if line[1].subsystem in ("corosync", "kernel")] or lines


def _failed_operations(fence: Fence, target: int, name: str, remarks: Records) -> _Lines:
    """Yield the failures on the target of the resource that the scheduler blames. A manual fence has none."""
    reason = fence.motive.fields.get("reason", "") if fence.motive else "resource failure"
    blamed = re.match(r"([\w.-]+)\S* failed there", reason)
    if not blamed and "resource failure" not in reason:
        return
    # Without the resource's name, only a failed stop is known to lead to a fence.
    subject = re.compile(rf"\b{re.escape(blamed[1])}\b" if blamed else " stop ")
    place = re.compile(rf" on {re.escape(name)}(?![\w-])", re.IGNORECASE)
    for node, events in remarks.items():
        for each in during(events, fence.begun - _LONG_BEFORE, fence.begun + JITTER):
            is_there = place.search(each.text) or (node == target and "Result of" in each.text)
            if each.name == "resource_trouble" and is_there and subject.search(each.text):
                yield node, each


def _reports_of_loss(fence: Fence, name: str, remarks: Records) -> _Lines:
    """Without Corosync's lines, the resource manager's report shows that the node was gone before the fence."""
    for node, events in remarks.items():
        for each in during(events, fence.begun - LEAD_UP, fence.begun):
            if each.name == "peer_state" and each.fields["state"] != "member" and short(each.fields["target"]) == short(name):
                yield node, each


def _own_trouble(found: Explanation, record: Sequence[Event], remarks: Sequence[Event]) -> Iterator[Event]:
    """Yield what the host logged between its daemon's start and its departure, unless it is always logging that."""
    until = found.since or found.time
    onset = min(found.silent or until, found.fence.begun if found.fence else until)
    lately = during(record, onset - LEAD_UP, until)
    since = max((each.time for each in lately if each.kind == "start"), default=onset - LEAD_UP)
    if loss := _final_quorum_loss(lately):
        until = loss.time - JITTER
    usual = {_wording(each) for each in during(remarks, onset - _LONG_BEFORE, onset - _LONG_BEFORE / 2)}
    lines = during(remarks, since, until)
    for each in lines:
        if _can_explain(each, found, onset) and _wording(each) not in usual and not _had_ended(each, lines, found, onset):
            yield each
    yield from _lasting_retransmits(lines, min(onset, until))


def _final_quorum_loss(events: Sequence[Event]) -> Event | None:
    """What sbd or Proxmox HA log after this is a consequence."""
    last = next((each for each in reversed(events) if each.kind in ("quorate", "no quorum")), None)
    return last if last and last.kind == "no quorum" else None


def _can_explain(each: Event, found: Explanation, onset: datetime) -> bool:
    if _HARMLESS.search(each.text):
        return False
    if each.name == "network_trouble":  # The ring notices the loss of its own interface within seconds.
        return found.cause is not Cause.NOT_SCHEDULED and (found.silent is None or each.time >= onset - _JUST_BEFORE)
    if each.name == "watchdog_trouble":
        return found.cause in OPEN
    return each.name == "host_trouble" and found.cause not in (Cause.NETWORK, Cause.BROKEN_PAIR)


def _had_ended(each: Event, lines: Sequence[Event], found: Explanation, onset: datetime) -> bool:
    """Return whether network trouble was over before the incident began.

    The kernel logs the return of a port's carrier. corosync-qdevice logs no return, but repeats its complaint every few seconds.
    """
    if each.name != "network_trouble":
        return False
    began = onset - (JITTER if found.silent else _JUST_BEFORE)
    if each.subsystem != "kernel":
        return all(other.time < began for other in lines if (other.name, other.subsystem) == (each.name, each.subsystem))
    repairs = (other for other in lines if other.name == LINK_REPAIRED and each.time <= other.time < began)
    return any(_port(other) == _port(each) for other in repairs)


def _port(each: Event) -> str:
    """Return the part of the kernel's line that names the port."""
    return re.sub(r"\[ *[\d.]+\]", "", each.text).lower().partition("link")[0].strip()


def _lasting_retransmits(lines: Sequence[Event], onset: datetime) -> list[Event]:
    """Healthy rings retransmit now and then, so that counts only if it began before the failure and lasted until it."""
    lists = [each for each in lines if each.name == RETRANSMITS]
    is_lasting = len(lists) > 1 and lists[0].time < onset and lists[-1].time >= onset - _JUST_BEFORE
    return lists if is_lasting else []


def _wording(each: Event) -> str:
    return re.sub(r"[\d ]+", "", each.text)
