"""Derives from flight records why a node left. Nothing here reads a clock or a file, so the simulator can use it.

A departure is part of an ``Incident``. Usually another node, the *witness*, formed a ring without the node, and its record shows
when the node fell silent. The first of these that applies gives the cause:

1. for a node that is missing now, what is observed now (``analysis.absence.why``, in the order of its rules);
2. packets that still cannot be decrypted (``_by_key``);
3. a scheduling pause of the witness or the node;
4. a report that two nodes cannot reach each other (``_by_pair``);
5. an exit, or the loss of the other nodes, in the node's own record (``_by_own_record``);
6. a kill, a shutdown or an exit that the witnesses were told of (``_by_witnesses``);
7. the daemon's death, or else the fencing of a member, as other programs logged it (``failures``, ``fencing``);
8. a start without an exit: a reset after a sign of a boot, a crash within one boot, and otherwise an end without a record;
9. a leave without a reason, or silence if the node left without notice.

Otherwise the cause is unknown. Whatever ended the node's run later is the sequel, and never replaces the cause.
One exception: a fence that was complete before a node lost contact is the likely reason for that, as in fabric fencing.

The events are defined in ``corosyncd.log.catalog``. See also docs/howto/troubleshooting.md and docs/reference/failover.md.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.explanation import Cause, Confidence, Explanation
from corosyncctl.diagnose.history.incident import (
    RESET_WINDOW,
    Break,
    Incident,
    Incidents,
    Partition,
    main_partition,
    since_last_ring,
    unannounced,
)
from corosyncctl.diagnose.history.placement import by_links
from corosyncctl.diagnose.history.records import Records
from corosyncctl.logs.remarks import BOOTED


@dataclass(frozen=True, slots=True)
class _Separation:
    """The formation of a ring without the departed node, as recorded by one other node (the witness)."""

    witness: int
    ring: Event
    since: datetime
    """When the node fell silent."""
    announced: bool | None
    """Whether the node announced that it was leaving; None if the record stops short of showing that."""


MARGIN: Final = timedelta(seconds=1)
"""The tolerance for comparing times between nodes. A token rotation can take this long on an idle ring."""
ROUNDS: Final = 3
"""How long the members may take to identify two nodes that cannot reach each other.

The unit is the time that they took to form a ring without the departed node.
"""
FATAL_RECOVERIES: Final = ("reboot", "shutdown", "watchdog", "quit")
_SOON: Final = timedelta(seconds=10)
_PENDING_FENCE: Final = timedelta(minutes=2)
_TIMELINE: Final = ("link down", "token lost", "pause", "ring", "quorate", "no quorum", "quarantined", "killed", "stop", "start")
_LIFECYCLE: Final = ("start", "stop", "killed")
_WITNESSED: Final = {"kill_requested": Cause.KILLED, "node_shut_down": Cause.STOPPED, "peer_exited": Cause.DAEMON_FAILED}
"""The events in another node's record that reveal the cause of a departure, in order of precedence.

``peer_exited`` comes last, because it also follows a kill or a shutdown.
"""


def last_to_leave(records: Records | Incidents, known: Collection[int]) -> list[int]:
    """Return those of the ``known`` nodes that left in the latest incident, or in those that led up to it."""
    incidents = records if isinstance(records, Incidents) else Incidents(records)
    for incident in incidents:
        if incident.left.intersection(known):
            return sorted(incidents.outage(incident).intersection(known))
    return []


def departure(records: Records | Incidents, node: int, missed_by: int | None = None) -> Explanation:
    """Return why ``node`` last left the main partition, or the partition of ``missed_by``. The records must be ``prepared``."""
    incidents = records if isinstance(records, Incidents) else Incidents(records)
    incident = next((each for each in incidents if _lost_by(each, node, missed_by)), None)
    if incident is None or (_has_rejoined(incidents.records, incident, node) and node != missed_by):
        incident = next((each for each in incidents if node in each.left | each.possibly_cut_off), incident)
        incident = incident and incidents.origin(incident, node)
    if incident is None:
        return _by_key(incidents, datetime.min.replace(tzinfo=UTC), node) or Explanation(node)
    return in_incident(incidents, incident, node, missed_by)


def _lost_by(incident: Incident, node: int, observer: int | None) -> Break | None:
    own = incident.breaks.get(observer or 0)
    return own if own and node in own.lost else None


def _has_rejoined(records: Records, incident: Incident, node: int) -> bool:
    return all(rejoin(records[each.node], each.place, {node}) for each in incident.breaks.values() if node in each.lost)


def rejoin(events: Sequence[Event], place: int, nodes: Collection[int]) -> Event | None:
    """Return the first ring from ``place`` onwards that one of these nodes joins."""
    return next((each for each in _from(events, place) if each.ring and not members_changed(each)[0].isdisjoint(nodes)), None)


def _from(events: Sequence[Event], place: int) -> Iterator[Event]:
    return map(events.__getitem__, range(place, len(events)))


def in_incident(incidents: Incidents, incident: Incident, node: int, missed_by: int | None = None) -> Explanation:
    """Return the first cause of a node's departure, and what followed until it was back."""
    records, own = incidents.records, incident.breaks.get(node)
    witness = _witness(incident, node, missed_by)
    if witness:
        found, own = _witnessed(incidents, incident, witness, node)
    elif own:
        back = rejoin(records[node], own.place, (own.lost or own.members) - {node})
        found = replace(_unwitnessed(records, incident, own), back=back.time if back else None)
    else:  # It was in the same minority as the only witnesses.
        return Explanation(node)
    if found.cause is Cause.NETWORK and len(incident.partitions) > 1:
        found = between(found, incident.partitions, witness.node if witness else node)
    found = by_links(found, incidents, incident)
    if found.confidence is Confidence.CERTAIN and _lacks_confirmation(incidents, incident, found):
        found = replace(found, confidence=Confidence.LIKELY)
    return _with_sequel(records, own, found) if own else _with_boot(incidents, found)


def _witness(incident: Incident, node: int, preferred: int | None) -> Break | None:
    return _lost_by(incident, node, preferred) or next((each for each in incident.witnesses if node in each.lost), None)


def _witnessed(incidents: Incidents, incident: Incident, witness: Break, node: int) -> tuple[Explanation, Break | None]:
    """Explain a departure that another node has recorded. Also return the node's own break, if that is usable."""
    own = incident.breaks.get(node)
    back = rejoin(incidents.records[witness.node], witness.place, {node})
    separation = _separation(incidents, witness, node)
    found = None if back else _by_key(incidents, separation.since, node)
    found = found or _of(incidents, incident, separation, node)
    if back and _has_gap(found, back):
        found, own = _by_witnesses(incidents, separation, node), None
    silent = separation.since if separation.since < separation.ring.time else None
    at = min(each.time for each in (*incident.witnesses, witness))
    found = replace(found, at=at, since=None, silent=silent, back=back.time if back else None)
    return found.citing((witness.node, separation.ring)), own


def _has_gap(found: Explanation, back: Event) -> bool:
    """A node that was back before its next recorded start has lost lines: a reset destroys what is not yet on the disk."""
    return any(each.kind == "start" and each.time > back.time + _SOON for _, each in found.evidence)


def _lacks_confirmation(incidents: Incidents, incident: Incident, found: Explanation) -> bool:
    """Return whether the records are too few for certainty."""
    if len(incidents.records) == 1:
        return True
    if found.cause is not Cause.NETWORK:
        return False
    if incidents.lacking:  # A missing record might show two nodes that cannot reach each other.
        return True
    return len(incident.partitions) > 1 and all(each.is_guess for each in incident.witnesses)


def _with_boot(incidents: Incidents, found: Explanation) -> Explanation:
    """Add a boot during the absence of a node whose record does not show how it left."""
    boots = incidents.named(BOOTED, found.silent or found.time, found.back or found.time + RESET_WINDOW)
    own = [line for line in boots if line[0] == found.node][:1]
    if not own or found.cause in (Cause.STOPPED, Cause.LEFT, Cause.HOST_FAILED, Cause.UNKNOWN):
        return found
    return replace(found, then=_explained(found.node, Cause.HOST_FAILED, Confidence.LIKELY, own)).citing(*own)


def between(found: Explanation, partitions: Sequence[Partition], observer: int) -> Explanation:
    """Attribute a network fault to the partition of the node or the observer that is not the main one, if there is a main one."""
    main = main_partition(partitions)
    if main is None:
        return replace(found, culprits=(), partitions=tuple(sorted(partitions, key=sorted)))
    outsider = observer if found.node in main else found.node
    return replace(found, culprits=tuple(sorted(next((each for each in partitions if outsider in each), {outsider}))))


def _of(incidents: Incidents, incident: Incident, separation: _Separation, node: int) -> Explanation:
    """Return why a ring was formed without the node, from the strongest available evidence."""
    own = incident.breaks.get(node)
    for each in (incident.breaks[separation.witness], own):
        if each and each.pause:
            return _paused(node, each.node, each.pause)
    if found := _by_pair(incidents, separation, node):
        return found
    witnessed, events = _by_witnesses(incidents, separation, node), incidents.records.get(node, [])
    if not events or (events[0].time > separation.ring.time + MARGIN and not separation.announced):
        return witnessed  # The cause may lie before the first line of the node's record.
    found = _by_own_record(events, separation, node, _after_common_ring(incidents, incident.breaks[separation.witness], node))
    if found is None and own and not own.lost and own.time <= separation.ring.time + MARGIN:
        found = ending(events, own.place, node)
    if found is None:
        return witnessed
    is_unrecorded = found.cause in (Cause.HOST_FAILED, Cause.ENDED) and not found.detail
    if is_unrecorded and (witnessed.evidence or separation.announced):
        return witnessed  # The others saw the daemon exit while its host was still up.
    if is_unrecorded and found.since and found.since >= separation.ring.time - MARGIN > separation.since:
        return witnessed  # The node was still logging long after it fell silent.
    if found.cause is Cause.NETWORK and not (own and separation.witness in own.lost):
        return replace(found, confidence=Confidence.LIKELY)  # The node may have noticed another fault just before its own.
    return found


def _after_common_ring(incidents: Incidents, witness: Break, node: int) -> int:
    """Return the place in the node's record that follows the witness's previous ring, or 0."""
    events = incidents.records[witness.node]
    rings = (events[place] for place in reversed(range(witness.place)) if events[place].ring)
    return next((place + 1 for ring in rings if (place := incidents.place_of(node, ring)) is not None), 0)


def _unwitnessed(records: Records, incident: Incident, own: Break) -> Explanation:
    """Explain a departure that no other node has recorded."""
    node, events = own.node, records[own.node]
    if own.pause:
        began = own.pause.time - timedelta(milliseconds=own.pause.fields["pause_ms"])
        return replace(_paused(node, node, own.pause), since=began)
    if own.lost:
        found = _explained(node, Cause.NETWORK, Confidence.LIKELY, [(node, events[own.place])])
        return replace(found, lost=tuple(sorted(own.lost)))
    found = ending(events, own.place, node)
    if found.since is None:
        return found
    # Nodes that went down together did so after the last event of any of them, and before the first restart.
    ends = (each for each in incident.breaks.values() if not each.lost)
    together = [each for each in ends if ending(records[each.node], each.place, each.node).since]
    restarts = [records[each.node][each.place].time for each in together]
    since, at = max(each.time for each in together), min(restarts)
    return replace(found, since=since, at=at) if since <= at else found


def ending(events: Sequence[Event], end: int, node: int) -> Explanation:
    """Return how the run that ends before the index ``end`` ended. Unless it recorded that, a start must follow."""
    began = next((place for place in reversed(range(end)) if events[place].kind in ("start", "ring")), 0)
    for each in events[began:end]:
        if found := _exit(each, node):
            return found
    if asked := [(node, each) for each in events[began:end] if is_shutdown(each, node)]:
        return _explained(node, Cause.STOPPED, Confidence.LIKELY, asked)  # syslog may have stopped before the daemon.
    return replace(_unrecorded_end(events, end, node), since=events[end - 1].time).citing((node, events[end - 1]))


def _exit(each: Event, node: int) -> Explanation | None:
    """Return the explanation that an event gives, if it records the end of the daemon or its host."""
    line = [(node, each)]
    if each.name == "node_killed":
        culprits = (each.fields["by"],) if each.fields["by"] else ()
        return _explained(node, Cause.KILLED, Confidence.CERTAIN, line, culprits, each.fields["reason"])
    if each.name == "daemon_exiting":
        cause = Cause.DAEMON_FAILED if each.fields["status"] else Cause.STOPPED
        return _explained(node, cause, Confidence.CERTAIN, line, (), each.detail)
    return _explained(node, Cause.HOST_FAILED, Confidence.CERTAIN, line, (), each.text) if _resets_host(each) else None


def _unrecorded_end(events: Sequence[Event], start: int, node: int) -> Explanation:
    """Explain a start that follows no exit. A reboot does not show whether the host failed, or stalled and was fenced."""
    line = [(node, events[start])]
    if _has_rebooted(events, start):
        return _explained(node, Cause.HOST_FAILED, Confidence.LIKELY, line)
    if start and events[start].boot and events[start].boot == events[start - 1].boot:
        return _explained(node, Cause.DAEMON_FAILED, Confidence.CERTAIN, line)
    return _explained(node, Cause.ENDED, Confidence.LIKELY, line)


def _has_rebooted(events: Sequence[Event], start: int) -> bool:
    before, after = events[start - 1].boot if start else "", events[start].boot
    return events[start].name == BOOTED or bool(before and after and before != after)


def _with_sequel(records: Records, own: Break, found: Explanation) -> Explanation:
    """Add how the node's run ended, if that was before it rejoined and is not already the cause."""
    node, events = own.node, records[own.node]
    back = rejoin(events, own.place, own.members - {node})
    absence = events[own.place : events.index(back, own.place) if back else None]
    end = next((own.place + place for place, each in enumerate(absence) if each.kind == "start"), None)
    if end is None or (found.back and events[end].time > found.back + _SOON):
        return found
    then = ending(events, end, node)
    if _has_rebooted(events, end) and then.cause is not Cause.STOPPED:
        then = replace(then, cause=Cause.HOST_FAILED)
    is_repeat = then.cause is found.cause or (then.cause is Cause.ENDED and found.cause in (Cause.DAEMON_FAILED, Cause.KILLED))
    if not is_repeat and found.cause not in (Cause.STOPPED, Cause.LEFT, Cause.HOST_FAILED):
        found = replace(found, then=then)
    if found.cause is Cause.HOST_FAILED and found.at:  # A fence that an earlier departure caused can strike after the rejoin.
        first = bisect_left(events, found.at - _PENDING_FENCE, hi=own.place, key=lambda each: each.time)
        found = found.citing(*((node, each) for each in events[first : own.place] if members_changed(each)[1]))
    return found.citing(*_timeline(events[: end + 1], node)) if found.last.cause is Cause.HOST_FAILED or found.then else found


def _timeline(events: Sequence[Event], node: int) -> list[tuple[int, Event]]:
    """Return the last event of each kind that shows a node dropping out, since the last ring that brought it a member."""
    joined = next((place for place in reversed(range(len(events))) if members_changed(events[place])[0] - {node}), 0)
    latest = {each.kind: each for each in events[joined + 1 :] if each.kind in _TIMELINE}
    if "quorate" in latest and ("no quorum" not in latest or latest["no quorum"].time <= latest["quorate"].time):
        latest.pop("no quorum", None)
    latest.pop("quorate", None)
    return [(node, each) for each in sorted(latest.values(), key=lambda each: events.index(each, joined))]


def _by_key(incidents: Incidents, since: datetime, node: int) -> Explanation | None:
    """Detect that the others cannot decrypt the absent node's packets, or that it cannot decrypt theirs."""
    lines: dict[bool, tuple[int, Event]] = {}
    """The latest warning from the node itself (True), and from any other node (False)."""
    for other in sorted({other for other, _ in incidents.named("crypto_mismatch", since, datetime.max.replace(tzinfo=UTC))}):
        members, unreadable = _final_state(incidents.records[other])
        if other == node and not members <= {node}:
            continue  # The node shares a ring with others, so its key is not the wrong one.
        for whom, each in unreadable.items():
            if each.time >= since and node in (other, whom):
                lines[other == node] = (other, each)
    if not lines:
        return None
    return _explained(node, Cause.KEY, Confidence.CERTAIN if len(lines) == 2 else Confidence.LIKELY, lines.values())


def _final_state(events: list[Event]) -> tuple[set[int], dict[int, Event]]:
    """Return the last membership of a record, and the warning for each node whose packets still cannot be decrypted."""
    members: set[int] = set()
    unreadable: dict[int, Event] = {}
    for each in events:
        joined, left = members_changed(each)
        members = set() if each.kind == "start" else members - left | joined
        unreadable = {node: line for node, line in unreadable.items() if node not in joined and each.kind not in _LIFECYCLE}
        if each.name == "crypto_mismatch":
            unreadable[each.fields["node"]] = each
    return members, unreadable


def _separation(incidents: Incidents, witness: Break, node: int) -> _Separation:
    ring = incidents.records[witness.node][witness.place]
    places = {other: incidents.place_of(other, ring) for other in incidents.records if other != node}
    views = [(incidents.records[other], place) for other, place in places.items() if place is not None]
    since = min((time for events, place in views for time in _silences(events, place)), default=ring.time)
    if any(node in unannounced(events, place) for events, place in views):
        return _Separation(witness.node, ring, since, False)
    return _Separation(witness.node, ring, since, any(_is_complete(events, place) for events, place in views) or None)


def _is_complete(events: Sequence[Event], place: int) -> bool:
    """Return whether a complaint about a missing leave message would be there. A file may be an excerpt."""
    ring, following = events[place], events[place + 1 : place + 2]
    return not ring.file or any(not each.ring and each.time - ring.time <= 2 * MARGIN for each in following)


def _silences(events: list[Event], place: int) -> Iterator[datetime]:
    """Yield the start of the disruption that led to a ring, as estimated from each symptom in a member's record."""
    for each in since_last_ring(events, place):
        if each.name == "token_late":
            yield each.time - timedelta(milliseconds=each.fields["silence_ms"])
            return  # An earlier warning is about a token that did arrive.
        elif each.name == "token_lost":
            yield each.time - timedelta(milliseconds=each.fields["token_ms"])
        elif each.name == "peer_exited":
            yield each.time


def _paused(node: int, culprit: int, pause: Event) -> Explanation:
    detail = f"{pause.fields['pause_ms'] / 1000:.1f} s"
    return _explained(node, Cause.NOT_SCHEDULED, Confidence.CERTAIN, [(culprit, pause)], (culprit,), detail)


def _by_pair(incidents: Incidents, separation: _Separation, node: int) -> Explanation | None:
    """Detect a third node's report that the node and another one cannot reach each other."""
    length = separation.ring.time - separation.since + MARGIN
    begun, over = separation.since - length, separation.ring.time + ROUNDS * length
    for other, each in incidents.named("pair_unreachable", begun, over):
        pair = (each.fields["node"], each.fields["peer"])
        if node in pair:
            sure = all(end in incidents.records and _ran(incidents.records[end], begun, each.time) for end in pair)
            return _explained(node, Cause.BROKEN_PAIR, Confidence.CERTAIN if sure else Confidence.LIKELY, [(other, each)], pair)
    return None


def _ran(events: Iterable[Event], since: datetime, until: datetime) -> bool:
    """Return whether a record shows no start, exit or pause in this interval."""
    return not any(each.kind in (*_LIFECYCLE, "pause") and since <= each.time <= until for each in events)


def _by_own_record(events: list[Event], separation: _Separation, node: int, first: int) -> Explanation | None:
    """Explain a departure by the next relevant event in the node's own record, from the index ``first`` onwards."""
    for place, each in enumerate(_from(events, first), first):
        if each.time < separation.since - MARGIN:
            continue
        line, is_timely = [(node, each)], each.time <= separation.ring.time + MARGIN
        found = _exit(each, node)
        if is_shutdown(each, node):
            found = _explained(node, Cause.STOPPED, Confidence.CERTAIN, line, (), each.detail)
        if found:  # A daemon may take a while to exit after it has announced that.
            return found if is_timely or (separation.announced and each.time - separation.ring.time < _SOON) else None
        if each.name == "process_paused":
            began = each.time - timedelta(milliseconds=each.fields["pause_ms"])
            if began <= separation.since + MARGIN and each.time >= separation.ring.time - MARGIN:
                return _paused(node, node, each)
        if each.kind == "start":
            return ending(events, place, node) if place else None
        if each.kind in ("token late", "token lost") and each.time > separation.since and is_timely:
            return _explained(node, Cause.NETWORK, Confidence.CERTAIN, line)
        if each.kind == "ring" and each.time > separation.ring.time - MARGIN:
            is_running = members_changed(each)[1] and each.time - separation.ring.time < _SOON
            return _explained(node, Cause.NETWORK, Confidence.LIKELY, line) if is_running else None
    return None


def is_shutdown(each: Event, node: int) -> bool:
    """Return whether an event begins a clean shutdown of the node that logged it."""
    return each.name == "shutdown_signal" or _is_about(each, "node_shut_down", node)


def _is_about(each: Event, name: str, node: int) -> bool:
    return each.name == name and each.fields["node"] == node


def _resets_host(each: Event) -> bool:
    if each.name == "resource_failed":
        return each.fields["recovery"] in FATAL_RECOVERIES
    return each.name == "watchdog_keepalive_skipped"


def _by_witnesses(incidents: Incidents, separation: _Separation, node: int) -> Explanation:
    """Explain a departure from the other nodes' records alone."""
    is_back = node in members_changed(separation.ring)[0]  # Whatever follows that ring concerns its next departure.
    over = separation.ring.time if is_back else separation.ring.time + MARGIN
    # On a busy host, a daemon takes seconds to obey a request to exit. One from before the previous ring has had its effect.
    begun = separation.since - MARGIN
    rings = incidents.named(separation.ring.name, begun - _SOON, separation.ring.time)
    earlier = [each.time + MARGIN for other, each in rings if other == separation.witness and each is not separation.ring]
    begun = min(begun, max(earlier, default=begun - _SOON))
    for name, cause in _WITNESSED.items():
        for other, each in reversed(incidents.named(name, begun, over)):
            if _is_about(each, name, node):
                killer = ((each.fields["by"],), each.fields["reason"]) if cause is Cause.KILLED else ((), "")
                return _explained(node, cause, Confidence.LIKELY, [(other, each)], *killer)
    if separation.announced is None:
        return Explanation(node)
    if separation.announced:
        return Explanation(node, Cause.LEFT, Confidence.LIKELY)
    return Explanation(node, Cause.SILENCE, Confidence.LIKELY, may_have_exited=separation.since == separation.ring.time)


def _explained(
    node: int,
    cause: Cause,
    confidence: Confidence,
    evidence: Collection[tuple[int, Event]],
    culprits: tuple[int, ...] = (),
    detail: str = "",
) -> Explanation:
    at = max(each.time for _, each in evidence)
    return Explanation(node, cause, confidence, at, culprits=culprits, detail=detail, evidence=tuple(evidence))
