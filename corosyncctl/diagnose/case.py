"""Why a node is missing: what the records say about its departure, corrected by what can be observed now."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import Final

from corosyncctl.cluster.quarantine import reason
from corosyncctl.cluster.snapshot import Node, Snapshot
from corosyncctl.diagnose import faults
from corosyncctl.diagnose.causes import MARGIN, Cause, Confidence, Explanation, aligned, departure, members_changed, why_down
from corosyncctl.diagnose.events import Event
from corosyncctl.diagnose.faults import Fault, Kind, Network, quarantine_history, since_start
from corosyncctl.tool import Failed

BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
"""proc(5): changes with every boot."""
BRIEF: Final = timedelta(seconds=10)
"""A node that rejects the cluster's config_version exits within this time of joining."""
REPEATED: Final = timedelta(seconds=150)
"""A warning is repeated every minute while it holds."""
_EXITS: Final = (Cause.STOPPED, Cause.ENDED, Cause.DAEMON_FAILED, Cause.UNKNOWN)
_SYMPTOMS: Final = {Kind.LINK, Kind.STALL, Kind.UNSTABLE, Kind.QUARANTINE, Kind.UNSTABLE_NODE}
_LOOKALIKES: Final = (Cause.SILENCE, Cause.NETWORK, Cause.UNRESPONSIVE, Cause.NOT_JOINING, Cause.ENDED, Cause.UNKNOWN)
"""What a quarantine looks like from the membership and the links alone."""
_ERRORS: Final = ("error", "crit", "alert", "emerg")


@dataclass(frozen=True)
class Case:
    """Everything that a diagnosis is made from."""

    here: int
    names: Mapping[int, str]
    snapshot: Snapshot | None
    """None if no daemon answers."""
    records: dict[int, list[Event]] = field(default_factory=dict)
    asked: bool = False
    """Whether the other nodes were asked for theirs."""
    views: dict[int, Snapshot] = field(default_factory=dict)
    """The snapshots of other nodes."""
    hung: set[int] = field(default_factory=set)
    """The nodes whose daemon exists but does not reply."""
    heard: Collection[tuple[int, int]] = ()
    """The links, by node and number, that are down although packets arrive on them."""
    network: Network = field(default_factory=Network)
    now: datetime = field(default_factory=lambda: datetime.now().astimezone())
    boot: str = field(default_factory=lambda: BOOT_ID.read_text().strip())
    addresses: Mapping[int, str] = field(default_factory=dict)
    """Each node's first address, for ssh."""

    @cached_property
    def timeline(self) -> dict[int, list[Event]]:
        """The records by this node's clock. They must be complete before the first use."""
        return aligned(self.records, self.here)

    def node(self, name: str) -> int:
        """The node with this name or id. Raises Failed."""
        for node, own in self.names.items():
            if name in (own, str(node)):
                return node
        raise Failed(f"unknown node {name}; the nodes are {', '.join(self.names.values())}")

    def faults(self) -> list[tuple[int, Fault]]:
        """Return the faults between members with the node that observes each; of other nodes, only further kinds."""
        found: list[tuple[int, Fault]] = []
        if self.snapshot is not None:
            own = faults.find(self.snapshot, self.records.get(self.here, []), self.now, self.network, self.heard)
            found = [(self.here, each) for each in own]
        for node, view in self.views.items():
            seen = {each.kind for _, each in found}
            if seen <= _SYMPTOMS:
                more = faults.find(view, self.records.get(node, []), self.now)
                found += [(node, each) for each in more if each.kind not in seen]
        return found


def answering(snapshot: Snapshot, events: Sequence[Event], heard: Collection[tuple[int, int]], network: Network) -> list[Node]:
    """Return the missing nodes that give any sign of life, if only a reply to ping."""
    signs = _standing(events, "crypto_mismatch", "peer_node_list_differs", "node_not_responding", "node_id_mismatch")
    now = datetime.now().astimezone()
    senders = {node for node, _ in heard} | {node for node, each in signs.items() if now - each.time < REPEATED}
    return [node for node in snapshot.missing if node.reachable or node.id in senders or network.answers(node)]


def why(case: Case, node: int) -> Explanation:
    """Why a node is missing or, if it is a member, why it last left."""
    if node in case.hung:
        return Explanation(node, Cause.HUNG, Confidence.CERTAIN, case.now, evidence=_last_line(case, node))
    if waiting := _waiting(case, node):
        return waiting
    if case.snapshot is None and node == case.here and node in case.records:
        down = why_down(case.records[node], node, case.boot, case.now)
        if down is not None:
            return _with_last_error(case, down)
    found = _with_last_error(case, departure(case.timeline, case.here, node))
    if case.snapshot is None:
        return _once_quarantined(case, found)
    missing = next((each for each in case.snapshot.missing if each.id == node), None)
    if missing and (present := _node_list(case, missing) or _outdated(case, missing, found) or _running(case, missing, found)):
        found = replace(present, at=found.at or present.at or case.now)
    for held in case.snapshot.quarantined:
        if held.quarantine and (held.id == node or (missing and held.id == case.here)):
            return _quarantined(case, found, held.id, held.quarantine.cause, held.quarantine.peer)
    return found if missing else _once_quarantined(case, found)


def _once_quarantined(case: Case, found: Explanation) -> Explanation:
    """Add a quarantine that was recorded during the node's last absence."""
    if found.at is None or found.back is None:
        return found
    events = case.records.get(case.here, [])
    during = [each for each in events if found.at - BRIEF <= each.time <= found.back + MARGIN]
    history = quarantine_history(during, found.node) or quarantine_history(during, case.here)
    began = next((each for each in reversed(history) if each.kind == "quarantined"), None)
    if began is None or any(each.kind == "readmitted" and began.time < each.time < found.at for each in history):
        return found
    evidence = {*found.evidence, *((case.here, each) for each in history[history.index(began) :])}
    found = replace(found, evidence=tuple(sorted(evidence, key=lambda line: line[1].time)))
    peer = began.fields.get("peer")
    return _quarantined(case, found, began.fields["node"], str(began.fields.get("cause")), peer if isinstance(peer, int) else 0)


def _quarantined(case: Case, found: Explanation, node: int, cause: str, peer: int) -> Explanation:
    """Blame the quarantine of ``node``, unless the explanation names the underlying fault, such as a crash or a wrong key."""
    guessed_stop = found.cause is Cause.STOPPED and found.confidence is not Confidence.CERTAIN
    if found.cause not in _LOOKALIKES and not guessed_stop:
        return found
    detail = reason(cause, case.names.get(peer, f"node {peer}"))
    return replace(found, cause=Cause.QUARANTINED, confidence=Confidence.CERTAIN, culprits=(node,), detail=detail)


def _waiting(case: Case, node: int) -> Explanation | None:
    """The node's daemon has been started, and waits for a name or an address."""
    last = case.records[node][-1] if case.records.get(node) else None
    if last is None or last.name != "start_waiting" or case.now - last.time > REPEATED:
        return None
    detail = str(last.fields.get("reason", "a name or an address"))
    return Explanation(node, Cause.WAITING, Confidence.CERTAIN, case.now, detail=detail, evidence=((node, last),))


def _last_line(case: Case, node: int) -> tuple[tuple[int, Event], ...]:
    return tuple((node, each) for each in case.records.get(node, [])[-1:])


def _with_last_error(case: Case, found: Explanation) -> Explanation:
    """Quote the last error before a daemon's exit, which may be the real cause of what looks like a clean shutdown."""
    events = case.timeline.get(found.node, [])
    if found.cause not in _EXITS or not events:
        return found
    stops = [place for place, each in enumerate(events) if each.kind == "stop"]
    if stops and (
        since_start(events)[0].time <= events[stops[-1]].time or abs(events[stops[-1]].time - (found.at or case.now)) < BRIEF
    ):
        run = since_start(events[: stops[-1] + 1])
    elif found.since is not None and found.back is None:
        run = since_start([each for each in events if each.time <= found.since])
    else:
        return found
    errors = [each for each in run if each.level in _ERRORS and each.kind != "stop" and run[-1].time - each.time < BRIEF]
    mismatch = next((each for each in run if each.name == "config_version_mismatch"), None)
    lines = [(found.node, each) for each in ([mismatch] if mismatch else errors[-1:])]
    if mismatch:
        return replace(found, cause=Cause.CONFIG_VERSION, confidence=Confidence.CERTAIN, at=run[-1].time, evidence=tuple(lines))
    if run and run[-1].name == "daemon_exiting" and run[-1].fields["status"]:
        lines.append((found.node, run[-1]))
        found = replace(found, cause=Cause.START_FAILED, at=found.at or run[-1].time, detail=str(run[-1].fields["status"]))
    return replace(found, evidence=tuple(sorted({*found.evidence, *lines}, key=lambda line: line[1].time)))


def _standing(events: Sequence[Event], *names: str) -> dict[int, Event]:
    """The latest of these warnings about each node, unless that node has joined since."""
    found: dict[int, Event] = {}
    for each in since_start(events):
        if each.name in names and isinstance(each.fields.get("node"), int):
            found[each.fields["node"]] = each
        joined = members_changed(each)[0]
        found = {node: sign for node, sign in found.items() if node not in joined and not (joined and _is_own(sign))}
    return found


def _is_own(sign: Event) -> bool:
    return sign.name == "local_node_list_differs"


def _node_list(case: Case, node: Node) -> Explanation | None:
    """The node is running with a nodelist that differs from this one."""
    assert case.snapshot is not None
    view = case.views.get(node.id)
    differs = view is not None and _listed(view) != _listed(case.snapshot)
    evidence = []
    if view is not None or node.reachable:
        for witness, other in ((case.here, node.id), (node.id, case.here)):
            signs = _standing(
                case.records.get(witness, []), "local_node_list_differs", "peer_node_list_differs", "node_id_mismatch"
            )
            evidence += [(witness, sign) for about, sign in signs.items() if about in (witness, other)]
    addresses = {link.address for link in node.links}
    for each in reversed(case.records.get(case.here, [])):
        if each.kind in ("start", "ring"):
            break
        if each.name == "sender_mismatch" and each.fields["address"] in addresses:
            evidence.append((case.here, each))
            break
    if not evidence and not differs:
        return None
    odd = next((witness for witness, sign in evidence if _is_own(sign)), None)
    confidence = Confidence.CERTAIN if differs or odd else Confidence.LIKELY
    at = max((each.time for _, each in evidence), default=None)
    return Explanation(node.id, Cause.NODE_LIST, confidence, at, culprits=(odd or node.id,), evidence=tuple(evidence[:2]))


def _listed(snapshot: Snapshot) -> set[int]:
    return {node.id for node in snapshot.nodes}


def _outdated(case: Case, node: Node, found: Explanation) -> Explanation | None:
    """The node announced an older config_version, and left right after joining."""
    assert case.snapshot is not None
    newest = max((each.config_version or 0 for each in case.snapshot.nodes if each.member), default=0)
    joins = [each for each in case.records.get(case.here, []) if node.id in members_changed(each)[0]]
    if (
        found.cause in _EXITS
        and found.at
        and joins
        and found.at - joins[-1].time < BRIEF
        and 0 < (node.config_version or 0) < newest
    ):
        return replace(found, cause=Cause.CONFIG_VERSION, confidence=Confidence.LIKELY)
    return None


def _running(case: Case, node: Node, found: Explanation) -> Explanation | None:
    """Whatever made it leave, the node is running now, so something else keeps it out."""
    assert case.snapshot is not None
    if found.cause in (Cause.KEY, Cause.BROKEN_PAIR):
        return None
    one_way = any(each == node.id for each, _ in case.heard)
    answers_ping = case.network.answers(node)
    just_left = found.at is not None and (case.now - found.at).total_seconds() < case.snapshot.token_timeout_seconds
    if node.reachable:  # A link stays up for a moment after its node has gone.
        return None if just_left else replace(found, cause=Cause.NOT_JOINING, confidence=Confidence.LIKELY, culprits=())
    if one_way:
        detail = "its packets arrive here, but ours do not arrive there"
    elif answers_ping and node.id in case.views and found.cause in (Cause.NETWORK, Cause.SILENCE):
        detail = "it answers ping, but the ring's UDP packets do not get through"
    elif answers_ping and found.cause is Cause.SILENCE:
        return replace(found, cause=Cause.UNRESPONSIVE)
    else:
        return None
    return replace(found, cause=Cause.FIREWALL, confidence=Confidence.LIKELY, culprits=(), detail=detail)
