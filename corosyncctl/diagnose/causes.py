"""Derives from flight records why a node left. Nothing here reads a clock or a file, so the simulator can use it.

A departure appears as a *separation*: another node, the *witness*, forms a ring without the node, and the witness's record shows
when the node fell silent. The next event in the node's own record gives the cause: a shutdown, a scheduling pause, a restart, or
the loss of the other nodes. Only the node's own record makes an explanation certain.

The events are defined in ``corosyncd.log.catalog``. See also docs/howto/troubleshooting.md and docs/reference/failover.md.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from enum import Enum
from statistics import median
from typing import Final

from corosyncctl.diagnose.events import Event

Records = Mapping[int, list[Event]]
"""Each node's events in chronological order, by node id."""
Evidence = tuple[tuple[int, Event], ...]
"""Supporting events, each with the id of the node that logged it."""


class Cause(Enum):
    """The reason why a node left or is missing."""

    STOPPED = "stopped"
    KILLED = "killed"
    DAEMON_FAILED = "daemon failed"
    HOST_FAILED = "host failed"
    ENDED = "ended"
    """The daemon stopped, was killed or failed. The ring re-formed without a timeout, so the host is up."""
    NOT_SCHEDULED = "not scheduled"
    NETWORK = "network"
    BROKEN_PAIR = "broken pair"
    KEY = "other key"
    """The node cannot rejoin, because its key or cipher differs from the other nodes'."""
    NODE_LIST = "node list"
    SETTINGS = "other settings"
    """The node uses a different port or transport."""
    CUT_OFF = "cut off"
    """The node or the observer has no working interface or address."""
    SILENCE = "silence"
    """The node stopped responding, because of its host, power, a cable or a firewall."""
    CONFIG_VERSION = "config version"
    START_FAILED = "exited with error"
    WAITING = "waiting to start"
    HUNG = "hung"
    REFUSING = "refusing clients"
    FIREWALL = "firewall"
    UNRESPONSIVE = "unresponsive"
    """The node's host answers ping, but nothing is known about its daemon."""
    NOT_JOINING = "not joining"
    """The node's links are up, but it does not join the ring."""
    QUARANTINED = "quarantined"
    """The node or the observer is quarantined, and no more specific cause is known."""
    UNKNOWN = "unknown"


class Confidence(Enum):
    """How reliable an explanation is."""

    CERTAIN = "certain"
    LIKELY = "likely"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Explanation:
    """The cause of a node's absence or last departure, with its evidence."""

    node: int
    cause: Cause = Cause.UNKNOWN
    confidence: Confidence = Confidence.UNKNOWN
    at: datetime | None = None
    """When the ring without the node was formed."""
    since: datetime | None = None
    """The node's last recorded activity before ``at``, if no witness saw it leave."""
    back: datetime | None = None
    """When the node rejoined."""
    culprits: tuple[int, ...] = ()
    """The nodes at fault: a pair that cannot reach each other, the node that requested a kill, or the one that paused."""
    detail: str = ""
    """Additional information from the record, such as a reason or a duration."""
    evidence: Evidence = ()
    """The supporting events, in chronological order."""
    may_have_exited: bool = False
    """The ring re-formed without a timeout, as it does if only the other members receive the node's leave message."""

    def citing(self, *more: tuple[int, Event]) -> Explanation:
        """Return a copy of the explanation with additional evidence."""
        return replace(self, evidence=tuple(sorted({*self.evidence, *more}, key=lambda line: line[1].time)))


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
_LIFECYCLE: Final = ("start", "stop", "killed")
_WITNESSED: Final = {"kill_requested": Cause.KILLED, "node_shut_down": Cause.STOPPED, "peer_exited": Cause.DAEMON_FAILED}
"""The events in another node's record that reveal the cause of a departure, in order of precedence.

``peer_exited`` comes last, because it also follows a kill or a shutdown.
"""


def why_left(records: Records, here: int, node: int) -> Explanation:
    """Return why ``node`` last left, according to these records. The view of ``here`` takes precedence.

    A single record is never enough for a certain explanation.
    """
    return departure(aligned(records, here), here, node)


def departure(records: Records, here: int, node: int) -> Explanation:
    """Return why ``node`` last left, according to records that have already been shifted to a common clock."""
    witnesses = [here, *records] if node != here else [other for other in records if other != here]
    separation = next(filter(None, (_separation(records, witness, node) for witness in witnesses)), None)
    if separation is None:
        found = _by_key(records, datetime.min.replace(tzinfo=UTC), node) or _alone(records, node)
    else:
        later = (each for each in records[separation.witness] if each.time > separation.ring.time)
        back = next((each.time for each in later if node in members_changed(each)[0]), None)
        found = (None if back else _by_key(records, separation.since, node)) or _of(records, separation, node)
        found = replace(found, at=separation.ring.time, back=back).citing((separation.witness, separation.ring))
    if found.confidence is Confidence.CERTAIN and (len(records) == 1 or (found.cause is Cause.NETWORK and _lacking(records))):
        found = replace(found, confidence=Confidence.LIKELY)
    return found


def _lacking(records: Records) -> set[int]:
    """Return the members whose records are missing. Those records might show two nodes that cannot reach each other."""
    return set[int]().union(*(members_changed(each)[0] for events in records.values() for each in events)) - records.keys()


def _of(records: Records, separation: _Separation, node: int) -> Explanation:
    """Return why a ring was formed without the node, from the strongest available evidence."""
    found = _pause_of_witness(records, separation, node) or _by_pair(records, separation, node)
    if found is None and node in records:
        together = {each.ring for each in records[separation.witness] if each.ring and each.time < separation.ring.time}
        first = 1 + max((place for place, each in enumerate(records[node]) if each.ring in together), default=-1)
        found = _by_own_record(records[node], separation, node, first)
    return found or _by_witnesses(records, separation, node)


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


def aligned(records: Records, here: int) -> dict[int, list[Event]]:
    """Shift all records to one node's clock, using the fact that all members install a ring at the same moment."""
    rings = {each.ring: each.time for each in records.get(here, []) if each.ring}
    found = {}
    for node, events in records.items():
        offsets = [(rings[each.ring] - each.time).total_seconds() for each in events if each.ring in rings]
        offset = timedelta(seconds=median(offsets)) if offsets else timedelta()
        found[node] = [replace(each, time=each.time + offset) for each in events] if node != here else events
    return found


def members_changed(ring: Event) -> tuple[set[int], set[int]]:
    """Return the nodes that joined and those that left in a membership event."""
    return (set(ring.fields["joined"]), set(ring.fields["left"])) if ring.name == "membership_formed" else (set(), set())


def _separation(records: Records, witness: int, node: int) -> _Separation | None:
    """Find the last ring change in which ``witness`` saw ``node`` leave.

    Return None if the node rejoined and the witness has restarted since.
    """
    events = records.get(witness, [])
    met = started = False
    for place in range(len(events) - 1, -1, -1):
        ring = events[place]
        started |= ring.kind == "start" and not met
        if node in members_changed(ring)[0]:
            if started:
                return None
            met = True
        if ring.kind == "ring" and node in members_changed(ring)[1]:
            following = events[place + 1 : place + 3]
            unannounced = {one for each in following if each.name == "leave_not_received" for one in each.fields["nodes"]}
            others = [record for other, record in records.items() if other != node]
            since = min((time for record in others for time in _silences(record, ring)), default=ring.time)
            return _Separation(witness, ring, since, node not in unannounced)
    return None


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


def _pause_of_witness(records: Records, separation: _Separation, node: int) -> Explanation | None:
    """Detect that the witness itself paused for longer than the token timeout, and so was the node that dropped out."""
    witness, ring = separation.witness, separation.ring
    for each in records[witness]:
        if (
            each.name == "process_paused"
            and 0 < each.fields["token_ms"] < each.fields["pause_ms"]
            and each.time <= ring.time < each.time + 10 * MARGIN
            and (each.time + MARGIN >= separation.since or separation.since == ring.time)  # A paused witness records no symptoms.
        ):
            return _paused(node, witness, each)
    return None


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
        if each.name == "node_killed":
            culprits = (each.fields["by"],) if each.fields["by"] else ()
            return _explained(node, Cause.KILLED, Confidence.CERTAIN, line, culprits, each.fields["reason"])
        if each.name in ("daemon_exiting", "shutdown_signal") or _is_about(each, "node_shut_down", node):
            failed = each.name == "daemon_exiting" and each.fields["status"]
            return _explained(node, Cause.DAEMON_FAILED if failed else Cause.STOPPED, Confidence.CERTAIN, line, (), each.detail)
        if _resets_host(each):
            return _explained(node, Cause.HOST_FAILED, Confidence.CERTAIN, line, (), each.text)
        if each.name == "process_paused":
            began = each.time - timedelta(milliseconds=each.fields["pause_ms"])
            if began <= separation.since + MARGIN and each.time >= separation.ring.time - MARGIN:
                return _paused(node, node, each)
        if each.kind == "start":
            before = events[place - 1].boot if place else ""
            cause = Cause.HOST_FAILED if before != each.boot else Cause.DAEMON_FAILED
            return _explained(node, cause, Confidence.CERTAIN if before else Confidence.LIKELY, line)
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


def _alone(records: Records, node: int) -> Explanation:
    """Explain the node's last isolation or downtime from its own record, for when no other node recorded its departure."""
    events = records.get(node, [])
    members: set[int] = set()
    absence: tuple[int, set[int]] | None = None
    ended = False
    for place, each in enumerate(events):
        if each.kind == "start":
            members = set()
            absence = (place, set()) if place and not ended else absence
            ended = False
        elif each.kind in ("stop", "killed"):
            absence = absence if ended else (place, set())
            ended = True
        elif each.kind == "ring":
            joined, left = members_changed(each)
            if left and not members - left - {node}:
                absence = (place, left)
            members = members - left | joined
        elif each.name == "local_node_list_differs":
            absence = (place, set())
    if absence is None:
        return Explanation(node)
    place, lost = absence
    event = events[place]
    if event.name == "local_node_list_differs":
        return _explained(node, Cause.NODE_LIST, Confidence.CERTAIN, [(node, event)], (node,))
    if lost:
        separation = _Separation(node, event, min(_silences(events, event), default=event.time), announced=False)
        found = _pause_of_witness({node: events}, separation, node)
        return found or _explained(node, Cause.NETWORK, Confidence.LIKELY, [(node, event)])
    alive = events[place - 1].time
    found = _by_own_record(events, _Separation(node, event, alive, announced=False), node, place) or Explanation(node)
    return replace(found, since=alive) if event.kind == "start" and found.evidence == ((node, event),) else found


def why_down(events: list[Event], node: int, boot: str, now: datetime) -> Explanation | None:
    """Explain a daemon that is down without a recorded exit; None if it recorded one. ``boot`` is the current boot id."""
    last = events[-1]
    if last.kind in ("stop", "killed"):
        return None
    cause = Cause.DAEMON_FAILED if last.boot == boot else Cause.HOST_FAILED
    return Explanation(node, cause, Confidence.CERTAIN, now, since=last.time, evidence=((node, last),))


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
