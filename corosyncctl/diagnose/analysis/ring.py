"""The diagnosis rules that run last: membership, then votes and the quorum device. Most of them receive the earlier findings."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import combinations
from typing import Final

from corosyncctl.cluster.quarantine import release_command
from corosyncctl.cluster.snapshot import VOTING
from corosyncctl.cluster.verdict import verdict
from corosyncctl.diagnose.analysis.absence import EXITS, may_have_quorum, quarantine_history, signs_of_life
from corosyncctl.diagnose.analysis.cause_words import WORDS
from corosyncctl.diagnose.analysis.chain import moment
from corosyncctl.diagnose.analysis.vote_advice import DO_NOT, Advice, quorum_advice, removal_advice, to_lower_expected_votes
from corosyncctl.diagnose.history.event import Event, members_changed
from corosyncctl.diagnose.history.explanation import Cause, Explanation
from corosyncctl.diagnose.model.findings import IDS, Finding, Severity
from corosyncctl.diagnose.model.observations import Daemon, NodeObservations, Observations
from corosyncctl.diagnose.model.remedy import CONFIG_DIFF, Command, Promise, start
from corosyncctl.tool import counted, listed

REPEATS: Final = 3
"""The number of recent departures of a node, or of rings with unchanged members, that is reported as a finding."""
_NEED_A_START: Final = {WORDS[cause].id for cause in (*EXITS, Cause.HUNG, Cause.KEY, Cause.NODE_LIST, Cause.SETTINGS)}
"""The findings whose next step is to start or restart a daemon, even if they cannot give the commands."""
_STALLING: Final = ("a member is hung or has just failed", "large packets are lost (MTU)", "packet loss is heavy", "a firewall")
_WITHHELD: Final = ("it votes for another partition", "it has not decided yet", "this partition is too small for its vote")
_NO_VOTE: Final = ("corosync-qnetd is down or unreachable", "it votes for another partition", "corosync-qdevice is hung")


def quarantines(seen: NodeObservations, inner: Sequence[Finding] = ()) -> Iterator[Finding]:
    """Report nodes that are quarantined or unstable."""
    troubled = {node.id for node in seen.view.nodes if node.quarantine and node.quarantine.is_problem}
    for node in seen.view.nodes:
        entry = node.quarantine
        if entry and entry.is_problem:
            why = entry.why(f"{node.name} (this node)" if node.id == seen.view.node else node.name, seen.view.name)
            advice, history = entry.advice(node.id), quarantine_history(seen.run, node.id)
            if entry.held:
                found = seen.finding("quarantined", Severity.FAIL, f"{why} {entry.until()}", advice, history, nodes=(node.id,))
                yield found.offering(Command(release_command(node.id)))
            else:
                found = seen.finding("node-unstable", Severity.WARN, why, advice, history, nodes=(node.id,))
                yield _with_removal(found, seen, inner, troubled)


def _with_removal(found: Finding, seen: NodeObservations, inner: Sequence[Finding], troubled: Collection[int]) -> Finding:
    """Add how to take the finding's node out, unless an earlier finding says how to bring its daemon back."""
    (node,) = found.nodes
    if any(node in earlier.nodes and (earlier.remedy or earlier.id in _NEED_A_START) for earlier in inner):
        return found
    advice = removal_advice(seen.view, node, troubled)
    return found._replace(next_step=f"{found.next_step}\n{advice.text}").offering(*advice.commands)


def flapping(seen: NodeObservations, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report nodes that keep leaving without notice. Blame the observing node if it was paused, or all others left together."""
    departures: dict[tuple[int, ...], list[Event]] = defaultdict(list)
    expelled: set[int] = set()
    paused = was_paused = False
    for event in seen.lately:
        if event.is_long_pause:
            paused = True
        elif event.kind == "ring":
            was_paused, paused = paused, False
        elif event.name == "kill_requested":
            expelled.add(event.fields["node"])
        elif event.name == "leave_not_received":
            nodes = tuple(node.id for node in seen.view.nodes if node.id in event.fields["nodes"] and node.id not in expelled)
            expelled -= set(event.fields["nodes"])
            departures[(seen.view.node,) if was_paused or 1 < len(nodes) == len(seen.view.nodes) - 1 else nodes].append(event)
    known = {node for finding in inner if finding.id in ("crash-loop", "quarantined", "node-unstable") for node in finding.nodes}
    explained = any(finding.id in ("broken-pair", "duplicate-address") for finding in inner)
    troubled = known.union(*(nodes for nodes, events in departures.items() if len(events) >= REPEATS))
    for nodes, events in departures.items():
        if nodes and len(events) >= REPEATS and not explained and not known.issuperset(nodes):
            who = f"{listed(map(seen.view.name, nodes))} {'have together' if len(nodes) > 1 else 'has'}"
            summary = f"{who} dropped out {len(events)} times since {moment(events[0].time)}."
            causes = ("a daemon crashes", "the network between the nodes fails", "a host pauses")
            found = seen.finding("node-flapping", Severity.WARN, summary, "Check the logs and the network there.", events, nodes)
            if len(nodes) == 1:
                found = _with_removal(found, seen, inner, troubled)
            name = seen.view.name(nodes[0])
            yield found.uncertain(seen.over_ssh(name, otherwise=f"corosyncctl events and corosyncctl doctor, on {name}"), *causes)


def stall(seen: NodeObservations, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report a ring that does not deliver messages."""
    if seen.view.stalled:
        evidence = seen.last("frames_missing", "ring_stalled", "ring_not_delivering", "sync_overdue", "token_lost")
        summary = "The ring is stalled: a test message was not delivered in time."
        faults = [finding for finding in inner if finding.id in ("path-mtu", "packet-loss", "duplicate-address")]
        step = f"Fix {listed(finding.id for finding in faults)} first." if faults else "Act if it persists."
        found = seen.finding("ring-stalled", Severity.FAIL, summary, step, evidence)
        command = seen.over_ssh(otherwise="corosyncctl doctor, on each node")
        yield found if any(not finding.candidates for finding in faults) else found.uncertain(command, *_STALLING)


def unstable(seen: NodeObservations, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report a ring that keeps re-forming with the same members, unless another fault explains it."""
    rings: list[Event] = []
    for event in seen.lately:
        if event.name == "membership_formed":
            joined, left = members_changed(event)
            rings = [*rings, event] if joined == left else []
        elif event.name in ("engine_died", "config_reloaded"):  # These re-form the ring on purpose.
            rings = []
    explained = any(finding.links or finding.id == "node-flapping" for finding in inner)
    if len(rings) >= REPEATS and not explained and not any(node.reachable for node in seen.view.missing):
        summary = f"The ring has re-formed {len(rings)} times since {moment(rings[0].time)}, although no node joined or left."
        causes = ("packet loss", "a member pauses", "the token timeouts differ", "a second host has a node's address")
        found = seen.finding("ring-unstable", Severity.WARN, summary, "Check the members' logs.", rings)
        yield found.uncertain("corosyncctl doctor, on each node", *causes)


def disagreements(observed: Observations, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report nodes whose files or running settings differ from the majority's."""
    members = [node for node in (observed.snapshot.nodes if observed.snapshot else ()) if node.member]
    tables: list[Mapping[int, Mapping[str, object]]] = [
        {
            node: {**own.settings, "the key file": own.key_digest}
            for node, own in observed.files.items()
            if own.settings is not None
        },
        {node: {"the token timeout in force": seen.view.token_timeout_seconds} for node, seen in observed.by_node.items()},
        {node.id: {"the config_version in force": node.config_version} for node in members if node.config_version is not None},
    ]
    listed_here = [node for node in members if node.id != observed.here and node.name != f"node {node.id}"]
    odd = {node.id: ["its votes"] for node in listed_here if node.votes not in (None, node.configured_votes)}
    for table in tables:
        odd = _deviations(table, odd) | odd
    known = {node for finding in inner if IDS[finding.id] in ("configuration", "encryption") for node in finding.nodes}
    for node, keys in odd.items():
        if node not in known and not (node == observed.here and known):
            summary = f"{observed.name(node)} differs from the other nodes in {listed(keys)}."
            step = f"Compare the files, then run corosyncctl config sync on a node with the correct one: {CONFIG_DIFF}"
            yield Finding("config-differs", Severity.WARN, summary, step, (node,), observer=observed.here).offering(CONFIG_DIFF)


def _deviations(table: Mapping[int, Mapping[str, object]], odd: Collection[int]) -> dict[int, list[str]]:
    """Return the keys in which each node differs from the most common set of values.

    In a tie, the values of nodes that are not in ``odd`` are preferred.
    """
    if not table:
        return {}
    sets = (frozenset(table[node].items()) for node in sorted(table, key=lambda node: node in odd))
    usual = dict(Counter(sets).most_common(1)[0][0])
    found = {node: [key for key in sorted({*own, *usual}) if own.get(key) != usual.get(key)] for node, own in table.items()}
    return {node: keys for node, keys in found.items() if keys}


def device(seen: NodeObservations, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report members for which the quorum device does not vote."""
    if nodes := [node.id for node in seen.view.nodes if node.device == "not registered"]:
        remedy = start("corosync-qdevice", nodes, Promise.DEVICE_REGISTERED)
        summary = f"The quorum device is not voting on {listed(map(seen.view.name, nodes))}: corosync-qdevice is not running."
        step = f"R{remedy.in_words(seen.view.name)[1:]}"
        yield seen.finding("device-not-voting", Severity.WARN, summary, step)._replace(remedy=remedy)
    names = listed(node.name for node in seen.view.nodes if node.device == "not voting")
    if names and _is_refused(seen):
        summary = f"The quorum device is not voting on {names}: it is reachable, and withholds its vote."
        found = seen.finding("device-not-voting", Severity.WARN, summary, "Restore the contact between the nodes.")
        yield found.uncertain("corosync-qnetd-tool -lv, on the device's host", *_WITHHELD)
    elif names:
        summary = f"The quorum device is not voting on {names}: corosync-qdevice is registered, but casts no vote."
        step = "Check corosync-qnetd on the device's host, and the network path to it (TCP port 5403)."
        found = seen.finding("device-not-voting", Severity.WARN, summary, step)
        yield found.uncertain(Command("corosync-qdevice-tool -sv"), *_NO_VOTE)


def _is_refused(seen: NodeObservations) -> bool:
    return bool(seen.device_connected) and any(node.id == seen.view.node and node.device != VOTING for node in seen.view.nodes)


def expected_votes(seen: NodeObservations, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report expected votes that exceed the total of all voters."""
    votes = seen.view.votes
    if votes is None or any(node.device not in (None, VOTING) for node in seen.view.nodes):
        return
    possible = votes.device_votes + sum(max(node.votes or 0, node.configured_votes) for node in seen.view.nodes)
    if votes.expected > possible:
        summary = f"The expected votes are {votes.expected}, but all known voters together have {counted(possible, 'vote')}."
        advice = to_lower_expected_votes(seen.view, possible)
        yield seen.finding("expected-votes-high", Severity.WARN, summary, advice.text)._replace(remedy=advice.remedy)


def unlisted_members(seen: NodeObservations) -> Iterator[Finding]:
    """Report members that a node has no address for. The ring works only while the token need not pass between the two."""
    if not seen.links:  # A multicast ring needs no nodelist.
        return
    nameless = (node for node in seen.view.nodes if node.name == f"node {node.id}")
    if names := listed(node.name for node in nameless if node.member and not node.links):
        summary = f"The nodelist of {seen.name} lacks {names}, which is a member. The next membership change can break the ring."
        step = "Run corosyncctl config sync on a node with the correct file."
        yield seen.finding("nodelist-mismatch", Severity.WARN, summary, step)


def split_brain(observed: Observations) -> Iterator[Finding]:
    """Report two disjoint partitions that both have quorum."""
    views = (seen.view for seen in observed.by_node.values() if seen.view.quorate and seen.view.votes)
    quorate = dict.fromkeys(frozenset(node.id for node in view.nodes if node.member) for view in views)
    for one, other in combinations(quorate, 2):
        if not one & other:
            sides = " and in ".join(f"[{listed(map(observed.name, sorted(side)))}]" for side in (one, other))
            summary = f"Split brain: there is quorum both in {sides}, so services may be running twice."
            step = "Stop the services and the daemon on one side now, before you repair the network."
            yield Finding("split-brain", Severity.CRITICAL, summary, step, tuple(sorted(one | other)), observer=observed.here)
            return


def second_quorum(observed: Observations, seen: NodeObservations, absent: Collection[Explanation]) -> Iterator[Finding]:
    """Warn if the missing nodes that may be running have enough votes for a quorum of their own, as two_node allows."""
    votes, absences = seen.view.votes, {explanation.node: explanation for explanation in absent}
    if not votes or not seen.view.quorate or votes.device_votes or "auto_tie_breaker" in votes.features:
        return
    unseen = [
        node
        for node in seen.view.missing
        if observed.daemon(node.id) is Daemon.UNKNOWN
        and may_have_quorum(observed, node, absences.get(node.id), waits_for_all="wait_for_all" in votes.features)
    ]
    needed = 1 if "two_node" in votes.features else sum(node.configured_votes for node in seen.view.nodes) // 2 + 1
    if sum(node.configured_votes for node in unseen) >= needed:
        names = listed(node.name for node in unseen)
        summary = f"Split brain is possible: if {names} still runs, it may have quorum too."
        command = f"corosyncctl status, on {names}" if observed.asked else Command("corosyncctl status --ssh")
        found = seen.finding("split-brain-possible", Severity.WARN, summary, f"Make sure that {names} is fenced.")
        yield found.uncertain(command, f"{names} is down or has been fenced", "both sides have quorum")


def no_quorum(observed: Observations, seen: NodeObservations, inner: Sequence[Finding]) -> Iterator[Finding]:
    """Report a partition without quorum. After a local network fault, the silent nodes are not assumed to be down."""
    view = seen.view
    if view.quorate:
        return
    changes = [event for event in seen.run if event.kind in ("quorate", "no quorum")][-1:]
    since = "".join(f" It was lost at {moment(event.time)}." for event in changes if event.kind == "no quorum")
    summary = f"{view.cluster or 'The cluster'} has {verdict(view)}.{since}"
    advice = _to_regain_quorum(observed, seen, inner)
    found = seen.finding("no-quorum", Severity.CRITICAL, summary, advice.text)
    yield found._replace(remedy=advice.remedy).offering(*advice.commands)


def _to_regain_quorum(observed: Observations, seen: NodeObservations, inner: Sequence[Finding]) -> Advice:
    view = seen.view
    own = [finding for finding in inner if finding.observer == observed.here]
    if any(IDS[finding.id] == "network" or (finding.id, finding.nodes) == ("node-unstable", (observed.here,)) for finding in own):
        return Advice("Repair this node's network first. The others may have quorum: do not lower the expected votes.")
    quorate = [node.name for node in view.missing if node.id in observed.views and observed.views[node.id].quorate]
    if quorate:
        return Advice(f"The partition of {listed(quorate)} has quorum. Restore the contact with it; {DO_NOT}")
    if view.missing and _is_refused(seen):
        return Advice(f"The quorum device has probably chosen the other side. Restore the contact with it; {DO_NOT}")
    running = [node for node in view.missing if signs_of_life(observed, node) or observed.network.answers(*node.links)]
    advice = quorum_advice(view, running if running or observed.probed else None)
    if advice.remedy and seen.device_connected is not False and any(node.device == "not voting" for node in view.nodes):
        return Advice(f"The quorum device may have chosen the other side (as root: corosync-qdevice-tool -s); {DO_NOT}")
    return advice
