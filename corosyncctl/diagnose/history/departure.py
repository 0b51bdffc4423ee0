"""Derives from flight records why a node left. Nothing here reads a clock or a file, so the simulator can use it.

A departure is part of an ``Incident``. Usually another node, the *witness*, formed a ring without the node, and its record shows
when the node fell silent. The next event in the node's own record gives the cause: a shutdown, a scheduling pause, a restart, or
the loss of the other nodes. Only the node's own record makes an explanation certain.

The events are defined in ``corosyncd.log.catalog``. See also docs/howto/troubleshooting.md and docs/reference/failover.md.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Final

from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.explanation import Cause, Confidence, Explanation
from corosyncctl.diagnose.history.incident import Break, Incident, Incidents, Partition, main_partition
from corosyncctl.diagnose.history.records import Records, prepared


@dataclass(frozen=True, slots=True)
class _Separation:
    """The formation of a ring without the departed node, as recorded by one other node (the witness)."""

    witness: int
    ring: Event
    since: datetime
    """When the node fell silent."""
    announced: bool
    """Whether the node announced that it was leaving."""


MARGIN: Final = timedelta(seconds=1)
"""The tolerance for comparing times between nodes. A token rotation can take this long on an idle ring."""
ROUNDS: Final = 3
"""How long the members may take to identify two nodes that cannot reach each other.

The unit is the time that they took to form a ring without the departed node.
"""
FATAL_RECOVERIES: Final = ("reboot", "shutdown", "watchdog", "quit")
_PENDING_FENCE: Final = timedelta(minutes=2)
_TIMELINE: Final = ("link down", "token lost", "pause", "ring", "quorate", "no quorum", "quarantined", "killed", "stop", "start")
_LIFECYCLE: Final = ("start", "stop", "killed")
_WITNESSED: Final = {"kill_requested": Cause.KILLED, "node_shut_down": Cause.STOPPED, "peer_exited": Cause.DAEMON_FAILED}
"""The events in another node's record that reveal the cause of a departure, in order of precedence.

``peer_exited`` comes last, because it also follows a kill or a shutdown.
"""


def why_left(records: Records, here: int, node: int) -> Explanation:
    """Return why ``node`` last left, according to these records. The view of ``here`` takes precedence.

    A single record is never enough for a certain explanation.
    """
    return departure(prepared(records, here), node, here)


def last_to_leave(records: Records, known: Collection[int]) -> list[int]:
    """Return those of the ``known`` nodes that left in the latest incident, or in those that led up to it."""
    incidents = Incidents(records)
    for incident in incidents:
        if incident.left.intersection(known):
            return sorted(incidents.outage(incident).intersection(known))
    return []


def departure(records: Records, node: int, missed_by: int | None = None) -> Explanation:
    """Return why ``node`` last left the main partition, or the partition of ``missed_by``. The records must be ``prepared``."""
    incidents = Incidents(records)
    incident = next((each for each in incidents if _lost_by(each, node, missed_by)), None)
    if incident is None or (_has_rejoined(records, incident, node) and node != missed_by):
        incident = next((each for each in incidents if node in each.left | each.possibly_cut_off), incident)
        incident = incident and incidents.origin(incident, node)
    if incident is None:
        found = _by_key(records, datetime.min.replace(tzinfo=UTC), node) or Explanation(node)
    else:
        found = _in_incident(records, incident, node, missed_by)
    if found.confidence is Confidence.CERTAIN and (len(records) == 1 or (found.cause is Cause.NETWORK and _lacking(records))):
        found = replace(found, confidence=Confidence.LIKELY)
    return found


def _lost_by(incident: Incident, node: int, observer: int | None) -> Break | None:
    own = incident.breaks.get(observer or 0)
    return own if own and node in own.lost else None


def _has_rejoined(records: Records, incident: Incident, node: int) -> bool:
    return all(_rejoin(records[each.node], each.place, {node}) for each in incident.breaks.values() if node in each.lost)


def _rejoin(events: Sequence[Event], place: int, nodes: Collection[int]) -> Event | None:
    """Return the first ring from ``place`` onwards that one of these nodes joins."""
    return next((each for each in events[place:] if not members_changed(each)[0].isdisjoint(nodes)), None)


def _in_incident(records: Records, incident: Incident, node: int, missed_by: int | None) -> Explanation:
    """Return the first cause of a node's departure, and what followed until it was back."""
    witness = _lost_by(incident, node, missed_by) or next((each for each in incident.witnesses if node in each.lost), None)
    if witness is None:
        own = incident.breaks[node]
        back = _rejoin(records[node], own.place, (own.lost or own.members) - {node})
        found = _unwitnessed(records, incident, own)
    else:
        back = _rejoin(records[witness.node], witness.place, {node})
        separation = _separation(records, witness, node)
        found = (None if back else _by_key(records, separation.since, node)) or _of(records, incident, separation, node)
        at = min(each.time for each in (*incident.witnesses, witness))
        found = replace(found, at=at).citing((witness.node, separation.ring))
    found = replace(found, back=back.time if back else None)
    if found.cause is Cause.NETWORK and len(incident.partitions) > 1:
        found = between(found, incident.partitions, witness.node if witness else node)
        if all(each.is_guess for each in incident.witnesses):
            found = replace(found, confidence=Confidence.LIKELY)
    return _with_sequel(records, incident.breaks[node], found) if node in incident.breaks else found


def between(found: Explanation, partitions: Sequence[Partition], observer: int) -> Explanation:
    """Attribute a network fault to the partition of the node or the observer that is not the main one, if there is a main one."""
    main = main_partition(partitions)
    if main is None:
        return replace(found, culprits=(), partitions=tuple(sorted(partitions, key=sorted)))
    outsider = observer if found.node in main else found.node
    return replace(found, culprits=tuple(sorted(next((each for each in partitions if outsider in each), {outsider}))))


def _lacking(records: Records) -> set[int]:
    """Return the members whose records are missing. Those records might show two nodes that cannot reach each other."""
    return set[int]().union(*(members_changed(each)[0] for events in records.values() for each in events)) - records.keys()


def _of(records: Records, incident: Incident, separation: _Separation, node: int) -> Explanation:
    """Return why a ring was formed without the node, from the strongest available evidence."""
    own = incident.breaks.get(node)
    for each in (incident.breaks[separation.witness], own):
        if each and each.pause:
            return _paused(node, each.node, each.pause)
    if found := _by_pair(records, separation, node):
        return found
    witnessed = _by_witnesses(records, separation, node)
    together = {each.ring for each in records[separation.witness] if each.ring and each.time < separation.ring.time}
    first = 1 + max((place for place, each in enumerate(records.get(node, [])) if each.ring in together), default=-1)
    found = _by_own_record(records.get(node, []), separation, node, first)
    if found is None or (found.cause is Cause.HOST_FAILED and not found.detail and witnessed.evidence):
        return witnessed  # The others saw the daemon exit while its host was still up.
    if found.cause is Cause.NETWORK and not (own and separation.witness in own.lost):
        return replace(found, confidence=Confidence.LIKELY)  # The node may have noticed another fault just before its own.
    return found


def _unwitnessed(records: Records, incident: Incident, own: Break) -> Explanation:
    """Explain a departure that no other node has recorded."""
    node, events = own.node, records[own.node]
    if own.pause:
        return _paused(node, node, own.pause)
    if own.lost:
        return _explained(node, Cause.NETWORK, Confidence.LIKELY, [(node, events[own.place])])
    found = ending(events, own.place, node)
    if found.since is None:
        return found
    # Nodes that went down together did so after the last event of any of them, and before the first restart.
    restarts = [records[each.node][each.place].time for each in incident.breaks.values() if each.place < len(records[each.node])]
    since, at = max(each.time for each in incident.breaks.values()), min(restarts)
    return replace(found, since=since, at=at) if since <= at else found


def ending(events: Sequence[Event], end: int, node: int) -> Explanation:
    """Return how the run that ends before the index ``end`` ended. Unless it recorded that, a start must follow."""
    began = next((place for place in reversed(range(end)) if events[place].kind in ("start", "ring")), 0)
    for each in events[began:end]:
        if found := _exit(each, node):
            return found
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
    before, after = events[start - 1].boot if start else "", events[start].boot
    cause = Cause.HOST_FAILED if before and after and before != after else Cause.DAEMON_FAILED
    confidence = Confidence.CERTAIN if before and before == after else Confidence.LIKELY
    return _explained(node, cause, confidence, [(node, events[start])])


def _with_sequel(records: Records, own: Break, found: Explanation) -> Explanation:
    """Add how the node's run ended, if that was before it rejoined and is not already the cause."""
    node, events = own.node, records[own.node]
    back = _rejoin(events, own.place, own.members - {node})
    absence = events[own.place : events.index(back, own.place) if back else None]
    end = next((own.place + place for place, each in enumerate(absence) if each.kind == "start"), None)
    if end is None:
        return found
    then = ending(events, end, node)
    if events[end - 1].boot and events[end].boot not in ("", events[end - 1].boot) and then.cause is not Cause.STOPPED:
        then = replace(then, cause=Cause.HOST_FAILED)
    if then.cause is not found.cause and found.cause not in (Cause.STOPPED, Cause.HOST_FAILED):
        found = replace(found, then=then)
    if found.cause is Cause.HOST_FAILED and found.at:  # A fence that an earlier departure caused can strike after the rejoin.
        since = found.at - _PENDING_FENCE
        found = found.citing(*((node, each) for each in events[: own.place] if each.time > since and members_changed(each)[1]))
    return found.citing(*_timeline(events[: end + 1], node)) if found.last.cause is Cause.HOST_FAILED or found.then else found


def _timeline(events: Sequence[Event], node: int) -> list[tuple[int, Event]]:
    """Return the last event of each kind that shows a node dropping out, since the last ring that brought it a member."""
    joined = next((place for place in reversed(range(len(events))) if members_changed(events[place])[0] - {node}), 0)
    latest = {each.kind: each for each in events[joined + 1 :] if each.kind in _TIMELINE}
    if "quorate" in latest and ("no quorum" not in latest or latest["no quorum"].time <= latest["quorate"].time):
        latest.pop("no quorum", None)
    latest.pop("quorate", None)
    return [(node, each) for each in sorted(latest.values(), key=events.index)]


def _by_key(records: Records, since: datetime, node: int) -> Explanation | None:
    """Detect that the others cannot decrypt the absent node's packets, or that it cannot decrypt theirs."""
    lines: dict[bool, tuple[int, Event]] = {}
    """The latest warning from the node itself (True), and from any other node (False)."""
    for other, events in records.items():
        members, unreadable = _final_state(events)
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


def _separation(records: Records, witness: Break, node: int) -> _Separation:
    events = records[witness.node]
    ring, following = events[witness.place], events[witness.place + 1 : witness.place + 3]
    unannounced = {one for each in following if each.name == "leave_not_received" for one in each.fields["nodes"]}
    others = [record for other, record in records.items() if other != node]
    since = min((time for record in others for time in _silences(record, ring)), default=ring.time)
    return _Separation(witness.node, ring, since, node not in unannounced)


def _silences(events: list[Event], ring: Event) -> Iterator[datetime]:
    """Yield the start of the disruption that led to a ring, as estimated from each symptom in a member's record."""
    place = next((place for place, each in enumerate(events) if each.ring == ring.ring), None)
    for each in reversed(events[:place] if place is not None else []):
        if each.kind == "ring":
            return
        if each.name == "token_late":
            yield each.time - timedelta(milliseconds=each.fields["silence_ms"])
        elif each.name == "token_lost" and each.fields["token_ms"]:
            yield each.time - timedelta(milliseconds=each.fields["token_ms"])
        elif each.name == "peer_exited":
            yield each.time


def _paused(node: int, culprit: int, pause: Event) -> Explanation:
    detail = f"{pause.fields['pause_ms'] / 1000:.1f} s"
    return _explained(node, Cause.NOT_SCHEDULED, Confidence.CERTAIN, [(culprit, pause)], (culprit,), detail)


def _by_pair(records: Records, separation: _Separation, node: int) -> Explanation | None:
    """Detect a third node's report that the node and another one cannot reach each other."""
    length = separation.ring.time - separation.since + MARGIN
    begun, over = separation.since - length, separation.ring.time + ROUNDS * length
    for other, events in records.items():
        for each in events:
            if each.name == "pair_unreachable" and begun <= each.time <= over:
                pair = (each.fields["node"], each.fields["peer"])
                if node in pair:
                    sure = all(end in records and _ran(records[end], begun, each.time) for end in pair)
                    confidence = Confidence.CERTAIN if sure else Confidence.LIKELY
                    return _explained(node, Cause.BROKEN_PAIR, confidence, [(other, each)], pair)
    return None


def _ran(events: Iterable[Event], since: datetime, until: datetime) -> bool:
    """Return whether a record shows no start, exit or pause in this interval."""
    return not any(each.kind in (*_LIFECYCLE, "pause") and since <= each.time <= until for each in events)


def _by_own_record(events: list[Event], separation: _Separation, node: int, first: int) -> Explanation | None:
    """Explain a departure by the next relevant event in the node's own record, from the index ``first`` onwards."""
    for place, each in enumerate(events[first:], first):
        if each.time < separation.since - MARGIN:
            continue
        line = [(node, each)]
        if found := _exit(each, node):
            return found
        if each.name == "shutdown_signal" or _is_about(each, "node_shut_down", node):
            return _explained(node, Cause.STOPPED, Confidence.CERTAIN, line, (), each.detail)
        if each.name == "process_paused":
            began = each.time - timedelta(milliseconds=each.fields["pause_ms"])
            if began <= separation.since + MARGIN and each.time >= separation.ring.time - MARGIN:
                return _paused(node, node, each)
        if each.kind == "start":
            return _unrecorded_end(events, place, node)
        if each.kind in ("token late", "token lost") and each.time > separation.since:
            return _explained(node, Cause.NETWORK, Confidence.CERTAIN, line)
        if each.kind == "ring" and each.time > separation.ring.time - MARGIN:
            return _explained(node, Cause.NETWORK, Confidence.LIKELY, line)
    return None


def _is_about(each: Event, name: str, node: int) -> bool:
    return each.name == name and each.fields["node"] == node


def _resets_host(each: Event) -> bool:
    if each.name == "resource_failed":
        return each.fields["recovery"] in FATAL_RECOVERIES
    return each.name == "watchdog_keepalive_skipped"


def _by_witnesses(records: Records, separation: _Separation, node: int) -> Explanation:
    """Explain a departure from the other nodes' records alone."""
    begun, over = separation.since - MARGIN, separation.ring.time + MARGIN
    during = [(other, each) for other, events in records.items() for each in events if begun <= each.time <= over]
    for name, cause in _WITNESSED.items():
        for other, each in reversed(during):
            if _is_about(each, name, node):
                killer = ((each.fields["by"],), each.fields["reason"]) if cause is Cause.KILLED else ((), "")
                return _explained(node, cause, Confidence.LIKELY, [(other, each)], *killer)
    unannounced = Cause.SILENCE if separation.since < separation.ring.time else Cause.ENDED
    return Explanation(node, Cause.STOPPED if separation.announced else unannounced, Confidence.LIKELY)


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
