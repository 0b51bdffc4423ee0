"""Determines why a node is not a member. Current observations take precedence; the flight records show only how it left."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Final

from corosyncctl.cluster.handshakes import IN_PROGRESS, RECEIVING, Handshake
from corosyncctl.cluster.quarantine import reason
from corosyncctl.cluster.snapshot import ObservedNode
from corosyncctl.diagnose.analysis import local
from corosyncctl.diagnose.analysis.chain import moment
from corosyncctl.diagnose.history.away import first_away
from corosyncctl.diagnose.history.departure import MARGIN, between, departure, ending, is_shutdown
from corosyncctl.diagnose.history.event import KINDS, Event, members_changed
from corosyncctl.diagnose.history.explanation import Cause, Confidence, Evidence, Explanation
from corosyncctl.diagnose.history.outages import completed
from corosyncctl.diagnose.history.quorum_losses import loss_before_reset
from corosyncctl.diagnose.history.resets import awaited_reset
from corosyncctl.diagnose.history.signs import with_first_sign
from corosyncctl.diagnose.model.observations import REPEATED, Daemon, Files, Observations, since_start
from corosyncctl.tool import listed

BRIEF: Final = timedelta(seconds=10)
"""The longest interval between a node's departure and an event that is taken to explain it, such as its last error."""
TRANSITION: Final = timedelta(seconds=20)
"""How long a daemon that is starting or stopping may accept no connection before that counts as a fault."""
EXITS: Final = (
    Cause.STOPPED,
    Cause.LEFT,
    Cause.KILLED,
    Cause.ENDED,
    Cause.DAEMON_FAILED,
    Cause.START_FAILED,
    Cause.CONFIG_VERSION,
)
_ORDERLY: Final = (Cause.STOPPED, Cause.KILLED)
_SYMPTOMS: Final = (
    Cause.SILENCE,
    Cause.NETWORK,
    Cause.UNRESPONSIVE,
    Cause.JOINING,
    Cause.NOT_JOINING,
    Cause.ENDED,
    Cause.UNKNOWN,
)
"""The causes that a quarantine can be mistaken for, judging by the membership and the links alone."""
_LIST_SIGNS: Final = ("local_node_list_differs", "peer_node_list_differs", "node_id_mismatch", "sender_mismatch")
_ERRORS: Final = ("error", "crit", "alert", "emerg")


def why(observed: Observations, node: int) -> Explanation:
    """Return why a node is missing or, if it is a member, why it last left."""
    past = _recorded(observed, node)
    missing = next((peer for peer in observed.snapshot.missing if peer.id == node), None) if observed.snapshot else None
    if missing is None and observed.snapshot is not None:
        return _once_quarantined(observed, _with_remarks(observed, past))
    # The node rejoined after the recorded departure, so that departure does not explain its current absence.
    if past.back is not None and node in observed.absent:
        past = Explanation(node)
    if found := _awaiting_reset(observed, node) or _process(observed, node):
        return found
    if found := _ended(observed, node, past):
        return _with_remarks(observed, replace(found, at=found.at or past.at, back=None))
    past = _with_remarks(observed, past)
    if past.then and observed.daemon(node) is not Daemon.STOPPED:  # The node has restarted since, so the first cause may be gone.
        past = replace(past, confidence=Confidence.LIKELY)
    return _observed(observed, missing, _unless_outdated(observed, past)) if missing else past


def _unless_outdated(observed: Observations, past: Explanation) -> Explanation:
    """Withdraw the cause of a departure if the node cannot be asked, and every witness has been away since."""
    node, at = past.node, past.at
    if at is None or past.cause is Cause.UNKNOWN or observed.daemon(node) is not Daemon.UNKNOWN or node in observed.history:
        return past
    witnesses = observed.history.keys() & observed.by_node.keys()
    if not witnesses or not all(first_away(observed.incidents, witness, node, at) for witness in witnesses):
        return past
    return Explanation(node, at=at, detail=moment(at), evidence=past.evidence, fence=past.fence, outdated_cause=past.cause)


def _observed(observed: Observations, node: ObservedNode, past: Explanation) -> Explanation:
    """Return what keeps a node out now. A fence is still reported, although it is then no longer the cause."""
    rules = (_stranger, _cut_off, _settings, _key, _node_list, _pair, _links_up, _running, _outdated, _silent)
    found = _quarantined(observed, next(filter(None, (rule(observed, node, past) for rule in rules)), past))
    if past.fence and not found.fence:
        found = replace(found, fence=replace(past.fence, is_cause=False))
    return replace(found, at=found.at or past.at, back=None)


def signs_of_life(observed: Observations, node: ObservedNode) -> bool:
    """Return whether there is direct evidence that a missing node's daemon is running."""
    daemon = observed.daemon(node.id)
    if daemon is not Daemon.UNKNOWN:
        return daemon is not Daemon.STOPPED
    warnings = _warnings(observed, node, "crypto_mismatch", "node_not_responding", *_LIST_SIGNS)
    return node.reachable or any(link.handshake in RECEIVING for link in node.links) or bool(warnings)


def may_have_quorum(observed: Observations, node: ObservedNode, absence: Explanation | None, *, waits_for_all: bool) -> bool:
    """Return whether a missing node that was not asked may run a ring of its own, and take its votes to it.

    That is ruled out by a recorded exit, unless the daemon has started again. Under wait_for_all, it then has to join first,
    so the seconds in which it is joining do not count. An administrator's cancel_wait_for_all there cannot be seen from here.
    """
    if absence is None:
        return True
    if absence.cause is Cause.JOINING and waits_for_all:
        past = _recorded(observed, node.id)
        return past.back is not None or _unless_outdated(observed, past).last.cause not in EXITS
    return absence.last.cause not in EXITS or (signs_of_life(observed, node) and not _has_just_left(observed, absence))


def _warnings(observed: Observations, node: ObservedNode, *names: str) -> Evidence:
    """Return the latest of each named warning that this node and the missing node are still logging about each other."""
    found: list[tuple[int, Event]] = []
    for witness, other in ((observed.here, node.id), (node.id, observed.here)):
        latest: dict[str, tuple[int, Event]] = {}
        for event in observed.within(since_start(observed.history.get(witness, [])), REPEATED):
            about = witness if event.name == "local_node_list_differs" else other
            sender = witness == observed.here and any(link.address == event.fields.get("address") for link in node.links)
            if event.name in names and (event.fields.get("node") == about or sender):
                latest[event.name] = (witness, event)
            elif other in members_changed(event)[0]:
                latest = {}
        found += latest.values()
    return tuple(found)


def _found(
    node: ObservedNode, cause: Cause, certain: object, culprit: int = 0, detail: str = "", evidence: Evidence = ()
) -> Explanation:
    confidence = Confidence.CERTAIN if certain else Confidence.LIKELY
    return Explanation(node.id, cause, confidence, culprits=(culprit,) if culprit else (), detail=detail, evidence=evidence)


# Rules that examine the current state, starting at the local node


def _awaiting_reset(observed: Observations, node: int) -> Explanation | None:
    """Detect a daemon that has exited, or delays its start, so that the watchdog resets its host."""
    sign = awaited_reset(observed.history.get(node, []), observed.now)
    if sign is None or observed.daemon(node) is not Daemon.STOPPED:
        return None
    boot = observed.present(node).boot
    if boot and sign.boot and boot != sign.boot:
        return None
    return Explanation(node, Cause.AWAITING_RESET, Confidence.CERTAIN, observed.now, evidence=((node, sign),))


def _process(observed: Observations, node: int) -> Explanation | None:
    """Detect a daemon that exists but is hung, still starting, or refusing connections."""
    events, daemon = observed.history.get(node, []), observed.daemon(node)
    alive = observed.process if node == observed.here else None
    waiting = bool(events) and events[-1].name == "start_waiting"
    detail = str(events[-1].fields.get("reason", "a name or an address")) if waiting else ""
    certain = Explanation(node, Cause.HUNG, Confidence.CERTAIN, observed.now, detail=detail).citing(
        *((node, event) for event in events[-1:])
    )
    # Only corosyncd, recognised by its logged boot id, is certainly hung. Corosync also stops replying while a ring fails to
    # form.
    if daemon is Daemon.HUNG:
        return certain if events and events[-1].boot else Explanation(node, Cause.HUNG, Confidence.LIKELY, observed.now)
    if daemon is not Daemon.RUNNING and waiting and (observed.within(events[-1:], REPEATED) if alive is None else alive):
        return replace(certain, cause=Cause.WAITING)
    if not alive:
        return None
    if started := observed.process_started:
        if any(
            event.time >= started and (event.kind == "stop" or is_shutdown(event, node))
            for event in observed.within(events, TRANSITION)
        ):
            return None  # It is exiting, and its record shows why.
        if abs(observed.now - started) < TRANSITION:
            return Explanation(node, Cause.STARTING, Confidence.CERTAIN, observed.now)
    return Explanation(node, Cause.REFUSING, Confidence.LIKELY, observed.now)


def _ended(observed: Observations, node: int, past: Explanation) -> Explanation | None:
    """Use a queried node's own flight record to explain why its daemon is not running."""
    events = observed.history.get(node, [])
    if observed.daemon(node) is not Daemon.STOPPED:
        return None
    if not events:
        return past if past.cause in EXITS else Explanation(node, Cause.ENDED, Confidence.CERTAIN)
    present = observed.present(node)
    boot = present.boot
    ended = ending([*events, present], len(events), node)
    if ended.cause in (Cause.DAEMON_FAILED, Cause.ENDED) and past.cause is Cause.DAEMON_FAILED and past.evidence:
        ended = replace(past, confidence=ended.confidence if len(observed.history) == 1 else Confidence.CERTAIN, then=None)
    elif past.cause is ended.cause:
        ended = replace(past, confidence=ended.confidence, then=None)
    found = _with_last_error(ended, events)
    has_rebooted = bool(boot and events[-1].boot) and boot != events[-1].boot
    if any(event.kind == "ring" for event in since_start(events)) and (has_rebooted or ended.cause not in _ORDERLY):
        found = _within_departure(found, departure(observed.incidents_until_now, node), has_rebooted=has_rebooted)
    return replace(found, evidence=tuple(line for line in found.evidence if line[1] != present))


def _within_departure(end: Explanation, whole: Explanation, *, has_rebooted: bool) -> Explanation:
    """Combine the end of a run with what all records show, which may be an earlier cause."""
    if whole.back:
        return end
    if whole.then:
        return replace(whole, then=whole.then if has_rebooted else end)
    if whole.cause is not end.cause:
        return end
    if end.since and not whole.since:  # Only a witness's times can show that a fence came first.
        end = replace(end, at=whole.at, since=None, silent=whole.silent)
    return end.citing(*whole.evidence)


def _stranger(observed: Observations, node: ObservedNode, _past: Explanation) -> Explanation | None:
    """Detect that the daemon on the node's host has replied with another node id, or for another cluster."""
    view = observed.strangers.get(node.id)
    if view is None:
        return None
    difference = "configuration" if view.node == node.id else "node id"
    detail = f"{difference}: it runs as node {view.node} of the cluster {view.cluster or 'without a name'}"
    return _found(node, Cause.SETTINGS, True, node.id, detail)


def _cut_off(observed: Observations, node: ObservedNode, past: Explanation) -> Explanation | None:
    """Detect that this node or the missing one is cut off from the other.

    That is, it has no usable interface or address on any link between them, or cannot resolve the other's names.
    """
    exited = past.cause in EXITS and past.cause is not Cause.ENDED and node.id not in observed.views
    for end, other in ((observed.here, node.id), (node.id, observed.here)):
        seen = observed.by_node.get(end)
        if seen and not exited:
            unresolved = list(local.names(seen))
            faults = [*local.interfaces(seen), *unresolved]
            needed = {(other, link.number) for link in node.links}
            if (unresolved and node.reachable) or (needed and needed <= {link for finding in faults for link in finding.links}):
                return _found(node, Cause.CUT_OFF, True, end, faults[0].summary.removesuffix("."))
    return None


def _differences(observed: Observations, node: ObservedNode, *words: str) -> list[str]:
    """Return the keys that contain one of ``words`` and whose values differ between a running node's file and this node's."""
    ours, theirs = (observed.files.get(end, Files()) for end in (observed.here, node.id))
    if ours.settings is None or theirs.settings is None or node.id not in observed.views:
        return []
    # Edited settings are not in force yet, so they cannot be the cause.
    edited = " ".join((*ours.pending, *ours.needs_restart, *theirs.pending, *theirs.needs_restart))
    keys = sorted({key for key, _ in ours.settings.items() ^ theirs.settings.items()})
    return [key for key in keys if any(word in key and word not in edited for word in words)]


def _odd_one(observed: Observations, node: ObservedNode) -> int:
    """Return the id of the isolated node: either this node or the missing one.

    If both may be isolated, choose the one that has restarted.
    """
    alone = {end: len(seen.view.nodes) - len(seen.view.missing) == 1 for end, seen in observed.by_node.items()}
    if not alone[observed.here] or not alone.get(node.id, True):
        return observed.here if alone[observed.here] else node.id
    run = observed.by_node[observed.here].run
    met = any(node.id in members_changed(event)[0] for event in run) if run else len(observed.names) == 2
    return node.id if met else observed.here


def _key(observed: Observations, node: ObservedNode, _past: Explanation) -> Explanation | None:
    """Detect that this node or the missing one cannot decrypt the other's packets, or that their key files differ."""
    evidence = _warnings(observed, node, "crypto_mismatch")
    ends = [observed.files.get(end, Files()) for end in (observed.here, node.id)]
    comparable = node.id in observed.views and all(files.key_in_force is not False for files in ends)
    digests = {files.key_digest for files in ends if files.key_digest}
    differs = comparable and (len(digests) > 1 or bool(_differences(observed, node, "crypto_")))
    if node.reachable or not (evidence or differs):
        return None
    in_force = all(seen.view.corosyncd for end, seen in observed.by_node.items() if end in (observed.here, node.id))
    return _found(node, Cause.KEY, evidence or in_force, _odd_one(observed, node), evidence=evidence)


def _node_list(observed: Observations, node: ObservedNode, _past: Explanation) -> Explanation | None:
    """Detect that the node is running with a different nodelist."""
    lists = [
        {(peer.id, link.number, link.address) for peer in seen.view.nodes for link in peer.links}
        for end in (observed.here, node.id)
        if (seen := observed.by_node.get(end))
    ]
    differs = len(lists) == 2 and lists[0] != lists[1]
    evidence = _warnings(observed, node, *_LIST_SIGNS)
    if not differs and (not evidence or (len(lists) == 2 and not node.reachable)):
        return None
    odd = next((witness for witness, sign in evidence if sign.name == "local_node_list_differs"), 0)
    return _found(node, Cause.NODE_LIST, differs or odd, odd or _odd_one(observed, node), evidence=evidence)


def _settings(observed: Observations, node: ObservedNode, _past: Explanation) -> Explanation | None:
    """Detect that the node uses a different port, transport or address family."""
    multicast = (observed.files.get(observed.here, Files()).settings or {}).get("totem.transport") == "udp"
    settings = ["mcastport", "transport", "ip_version"]
    if multicast:
        settings += ["mcastaddr", "cluster_name"]
    keys = _differences(observed, node, *settings)
    return _found(node, Cause.SETTINGS, True, _odd_one(observed, node), listed(keys)) if keys and not node.reachable else None


def _pair(observed: Observations, node: ObservedNode, past: Explanation) -> Explanation | None:
    """Detect that the node reaches all members but one, from its own links or from a third node's record."""
    assert observed.snapshot is not None
    # Heavy loss takes all links down in turn, so any one pair may look broken for a moment.
    outages = Counter(
        (end, event.fields["node"], event.fields["link"])
        for end in (observed.here, node.id)
        for event in observed.within(observed.history.get(end, []), REPEATED)
        if event.name == "link_down" and node.id in (end, event.fields["node"])
    )
    steady = max(outages.values(), default=0) < 2
    if view := observed.views.get(node.id):
        members = {peer.id for peer in observed.snapshot.nodes if peer.member}
        lost = [peer.id for peer in view.nodes if peer.id in members and not peer.reachable]
        if len(lost) == 1 < len(members):
            found = _found(node, Cause.BROKEN_PAIR, steady and node.id in observed.history)  # Only its record shows flapping.
            return replace(found, culprits=tuple(sorted((node.id, *lost))))
    if past.cause is Cause.BROKEN_PAIR and (node.reachable or observed.here in past.culprits):
        return past if steady else replace(past, confidence=Confidence.LIKELY)
    return None


def _links_up(observed: Observations, node: ObservedNode, past: Explanation) -> Explanation | None:
    """Explain a missing node that has a connected link, or whose packets still arrive."""
    if node.reachable and _has_just_left(observed, past):
        return _with_last_seen(observed, past)
    states = {link.handshake for link in node.links}
    if Handshake.ESTABLISHED not in states and not states.isdisjoint(IN_PROGRESS):
        answers = not states.isdisjoint((Handshake.ANSWERED, Handshake.NEW))
        seen = "its links have just come up" if node.reachable else "its daemon answers, and the links are coming up"
        return _found(node, Cause.JOINING, False, detail=seen if answers else "its packets have begun to arrive")
    if node.reachable:
        return _found(node, Cause.NOT_JOINING, False)
    if Handshake.UNANSWERED in states and observed.network.is_vacant(*node.links):
        return _found(node, Cause.VACANT_ADDRESS, False)
    if Handshake.UNANSWERED in states:
        return _found(node, Cause.FIREWALL, False, detail="its packets arrive here, but ours are not answered")
    return None


def _has_just_left(observed: Observations, past: Explanation) -> bool:
    """Return whether a node's links may still be up only because they have had no time to fail."""
    assert observed.snapshot is not None
    left = past.at or observed.last_seen.get(past.node)  # The record is written with a delay, and Corosync has none.
    return left is not None and abs(observed.now - left).total_seconds() < observed.snapshot.token_timeout_seconds


def _running(observed: Observations, node: ObservedNode, past: Explanation) -> Explanation | None:
    """Blame the network or a firewall if the missing node's daemon was queried and is running, and is not still joining."""
    if node.id not in observed.views:
        return None
    theirs = [link.handshake for peer, link in observed.by_node[node.id].links if peer.id == observed.here]
    if any(state in (Handshake.ANSWERED, Handshake.NEW) for state in theirs) or _has_just_started(observed, node):
        return _found(node, Cause.JOINING, False, detail="its daemon is running, and the links have had no time to come up")
    if observed.network.answers(*node.links):
        found = _found(node, Cause.FIREWALL, False, detail="it answers ping, but the ring's UDP packets do not get through")
    elif past.links:  # The links have contradicted the rings, so the present partitions do not place the fault.
        return past
    else:  # Ping may be filtered or missing, so only the records can make this certain.
        is_recorded = past.cause is Cause.NETWORK and past.confidence is Confidence.CERTAIN
        found = _found(node, Cause.NETWORK, is_recorded, evidence=() if past.cause in EXITS else past.evidence)
    partitions = [frozenset(peer.id for peer in seen.view.nodes if peer.member) for seen in observed.by_node.values()]
    return between(found, list(dict.fromkeys(partitions)), observed.here)


def _has_just_started(observed: Observations, node: ObservedNode) -> bool:
    """Return whether one of the two daemons has run for less than the time that knet takes to bring a link up."""
    ends = [observed.by_node[end] for end in (observed.here, node.id)]
    starts = [(seen.run[0].time, seen.view.token_timeout_seconds) for seen in ends if seen.run and seen.run[0].kind == "start"]
    return any(abs(observed.now - time).total_seconds() < token for time, token in starts)


def _outdated(observed: Observations, node: ObservedNode, past: Explanation) -> Explanation | None:
    """Detect that the node announced an older config_version and left right after joining."""
    assert observed.snapshot is not None
    newest = max((peer.config_version or 0 for peer in observed.snapshot.nodes if peer.member), default=0)
    if past.cause not in EXITS or past.at is None or not 0 < (node.config_version or 0) < newest:
        return None
    joins = [event.time for event in observed.history.get(observed.here, []) if node.id in members_changed(event)[0]]
    return replace(past, cause=Cause.CONFIG_VERSION) if joins and past.at - joins[-1] < BRIEF else None


def _silent(observed: Observations, node: ObservedNode, past: Explanation) -> Explanation | None:
    """Explain a node that sends nothing and has no recorded exit."""
    if past.cause in (Cause.KEY, Cause.NODE_LIST):  # The recorded mismatch is obsolete, or it would still be being logged.
        past = Explanation(node.id)
    if past.cause in (Cause.SILENCE, Cause.UNKNOWN) and observed.network.answers(*node.links):
        return replace(past, cause=Cause.UNRESPONSIVE, confidence=Confidence.LIKELY)
    return _with_last_seen(observed, past)


def _with_last_seen(observed: Observations, past: Explanation) -> Explanation:
    """Add when the observer saw a node leave, if no record tells that."""
    if past.cause is Cause.UNKNOWN and not past.outdated_cause and past.node in observed.last_seen:
        return replace(past, detail=moment(observed.last_seen[past.node]))
    return past


def _quarantined(observed: Observations, found: Explanation) -> Explanation:
    """Attribute the absence to a quarantine of either node, unless the underlying fault (such as a crash) is known."""
    for held in (node for seen in observed.witnesses for node in seen.view.quarantined):
        if held.quarantine and held.id in (found.node, observed.here):
            return _blame_quarantine(observed, found, held.id, held.quarantine.cause, held.quarantine.peer)
    return found


def _blame_quarantine(observed: Observations, found: Explanation, node: int, cause: str, peer: int) -> Explanation:
    guessed_stop = found.cause in (Cause.STOPPED, Cause.LEFT) and found.confidence is not Confidence.CERTAIN
    half_heard = found.cause in (Cause.FIREWALL, Cause.VACANT_ADDRESS) and cause == "lossy"
    if found.cause not in _SYMPTOMS and not guessed_stop and not half_heard:
        return found
    detail = reason(cause, observed.name(peer))
    return replace(found, cause=Cause.QUARANTINED, confidence=Confidence.CERTAIN, culprits=(node,), detail=detail)


# Rules for the recorded history


def _recorded(observed: Observations, node: int) -> Explanation:
    """Return how the node last left, citing its daemon's last error if it exited."""
    found = departure(observed.incidents, node, observed.here if node in observed.absent else None)
    if node in observed.absent and found.at and first_away(observed.incidents, observed.here, node, found.at):
        latest = departure(observed.incidents, node)  # Another record may show a departure that this node has missed.
        if latest.at and latest.at > found.at:
            found = latest
    return _with_exit(observed, found)


def _with_remarks(observed: Observations, found: Explanation) -> Explanation:
    return with_lead_up(observed, completed(found, observed.incidents, observed.remarks))


def with_lead_up(observed: Observations, found: Explanation) -> Explanation:
    """Add to a departure the first sign of trouble, and cite any loss of quorum before a reset."""
    if found.at and (loss := loss_before_reset(found, observed.history.get(found.node, []))):
        found = found.citing(*((found.node, event) for event in (loss.ring, loss.line) if event))
    return with_first_sign(found, observed.name(found.node), observed.history, observed.remarks)


def with_details(observed: Observations, found: Explanation) -> Explanation:
    """Add to a past departure the daemon's last error, or the quarantine that kept the node out."""
    return _once_quarantined(observed, _with_exit(observed, found))


def _with_exit(observed: Observations, found: Explanation) -> Explanation:
    if found.cause not in EXITS or found.at is None:
        return found
    stops = [
        event
        for node, event in observed.incidents.named("daemon_exiting", found.at - BRIEF, found.at + BRIEF)
        if node == found.node
    ]
    stops = [event for event in stops if not found.back or event.time <= found.back]
    return _with_last_error(found, observed.incidents.run_until(found.node, stops[-1])) if stops else found


def _with_last_error(found: Explanation, events: Sequence[Event]) -> Explanation:
    """Quote the last error before an exit, which may be the real cause of what looks like a clean shutdown."""
    run = since_start(events)
    last = run[-1]
    if mismatch := next((event for event in run if event.name == "config_version_mismatch"), None):
        return Explanation(found.node, Cause.CONFIG_VERSION, Confidence.CERTAIN, last.time, evidence=((found.node, mismatch),))
    lines = [event for event in run if event.level in _ERRORS and event.kind != "stop" and last.time - event.time < BRIEF][-1:]
    if last.name == "daemon_exiting" and last.fields["status"] and found.cause is not Cause.KILLED:
        lines.append(last)
        found = replace(found, cause=Cause.START_FAILED, at=found.at or last.time, detail=str(last.fields["status"]))
    return found.citing(*((found.node, event) for event in lines))


def _once_quarantined(observed: Observations, found: Explanation) -> Explanation:
    """Add to an explanation any quarantine that was recorded during the member's last absence."""
    if found.at is None or found.back is None:
        return found
    names = (name for name, kind in KINDS.items() if kind in ("quarantined", "readmitted"))
    lines = (line for name in names for line in observed.incidents.named(name, found.at - BRIEF, found.back + MARGIN))
    during = sorted((event for node, event in lines if node == observed.here), key=lambda event: event.time)
    history = quarantine_history(during, found.node) or quarantine_history(during, observed.here)
    began = next((event for event in reversed(history) if event.kind == "quarantined"), None)
    if began is None or any(event.kind == "readmitted" and began.time < event.time < found.at for event in history):
        return found
    found = found.citing(*((observed.here, event) for event in history[history.index(began) :]))
    peer = began.fields.get("peer")
    if not isinstance(peer, int):
        peer = 0
    return _blame_quarantine(observed, found, began.fields["node"], str(began.fields.get("cause")), peer)


def quarantine_history(events: Sequence[Event], node: int) -> list[Event]:
    """Return the events that quarantined or readmitted a node."""
    return [event for event in events if event.kind in ("quarantined", "readmitted") and event.fields.get("node") == node]
