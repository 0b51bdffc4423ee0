"""The condition of votequorum: a node that has quorum, and is not being stopped, keeps it in its own view."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress

from corosyncctl.cluster.prediction import COMPRESSION_KEY, Keys, Partition, links_of
from corosyncctl.cluster.snapshot import VOTING, Snapshot
from corosyncctl.cluster.timers import Timers
from corosyncctl.guard import vote_change
from corosyncctl.guard.facts import Node, Nodes
from corosyncctl.guard.steps import Expect, How, Lose, Reconfigure, Step, Stop
from corosyncctl.guard.verdict import NO_QUORUM, Obstacle, Verdict
from corosyncctl.tool import Failed, counted, listed
from corosyncd.engines.votequorum.configuration import Conflict
from corosyncd.icmap.values import text_of


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    if isinstance(step, Stop) and step.how is not How.REMOVE:
        _check_stop(nodes, step, verdict)
    elif isinstance(step, Lose):
        _check_loss(nodes, step, verdict)
    elif isinstance(step, Reconfigure):
        _check_change(nodes, step, verdict)
    elif isinstance(step, Expect):
        _check_expected(nodes, step.votes, verdict)


def is_gained(nodes: Nodes, running: Collection[int]) -> bool:
    """Return whether these nodes, some of which are about to start, could have quorum together."""
    for number in running:
        if electorate := vote_change.at_start(nodes[number].keys, number):
            return electorate.is_quorate(electorate.claims(running), device=True, waiting=True)
    return False


def end_state(keys: Keys, node: int) -> str:
    """Describe the votes of a configuration; "" if it has no quorum provider."""
    electorate = vote_change.at_start(keys, node)
    if electorate is None:
        return ""
    device = f" and a quorum device with {counted(electorate.device_votes, 'vote')}" if electorate.device_votes else ""
    expected = max(electorate.expected_votes, sum(electorate.votes.values()) + electorate.device_votes)
    needed = 1 if electorate.rules.two_node and expected <= 2 else expected // 2 + 1
    return f"{counted(len(electorate.votes), 'node')}{device}; {needed} of {counted(expected, 'vote')} needed"


def _partitions(nodes: Nodes) -> Iterator[tuple[Snapshot, Partition]]:
    for node in nodes.values():
        if node.view and node.view.votes:
            yield node.view, Partition.of(node.view, node.keys)


def _check_stop(nodes: Nodes, step: Stop, verdict: Verdict) -> None:
    staying = {number: node for number, node in nodes.items() if number not in step.nodes}
    if hung := [node.name for node in staying.values() if node.hung]:
        verdict.refuse("daemon-hung", f"the daemon on {listed(hung)} does not respond", "See corosyncctl explain --ssh")
    # If only the stopping node was asked, its view stands for those of the others.
    for view, partition in _partitions(staying if any(node.view for node in staying.values()) else nodes):
        # A daemon that has just died stays a member until the timeouts expire.
        dead = [number for number, node in staying.items() if not node.running and number in partition.votes.members]
        gone = [*step.nodes, *dead]
        if rest := _without_quorum(partition, gone, cleanly=not dead):
            (survivor,) = view.named([str(rest.votes.own_id)])
            remedy = "Use corosyncctl stop --all and start --all instead."
            if survivor.device not in (None, VOTING):
                remedy = f"Check corosync-qdevice first: the quorum device is {survivor.device} on {survivor.name}."
            elif view.missing:
                remedy = f"Bring back {listed(node.name for node in view.missing)} first."
            reason = f"without {listed(map(view.name, gone))}, {survivor.name} would lose quorum"
            reason += f": {counted(rest.total, 'vote')} present, {rest.needed} needed"
            if armed := [node.name for node in staying.values() if _resets_without_quorum(node)]:
                reason += f". A watchdog could then reset {listed(armed)}"
            verdict.refuse(NO_QUORUM, reason, remedy, forceable=not armed)
            break
    for node in (nodes[number] for number in step.nodes if step.how is How.RESTART):
        # With two_node, a node that is quorate alone waits for the other one after a start.
        if node.view and node.view.quorate and 0 < len(node.view.missing) == len(node.view.nodes) - 1:
            missing = listed(each.name for each in node.view.missing)
            reason = f"{node.name} is the only member, and might not regain quorum without {missing}"
            verdict.refuse(NO_QUORUM, reason, "Bring that back first.", forceable=True)


def _check_loss(nodes: Nodes, step: Lose, verdict: Verdict) -> None:
    """All members that the others need get the same obstacle, so that it is shown once.

    It is never a finding. A missing node and a silent device have their own, and the lack of a tie-breaker is a choice.
    """
    view, keys = next((node.view, node.keys) for node in nodes.values() if node.view)
    survivors = [node for number, node in nodes.items() if number != step.outlook.id]
    is_armed = any(map(_resets_without_quorum, survivors))
    # Only Pacemaker obeys no-quorum-policy.
    is_ignored = step.ignores_quorum and not is_armed and not any(node.dependents.dlm for node in survivors)
    if is_ignored or step.outlook.id not in nodes:
        return
    absent, partition = listed(node.name for node in view.missing), view.votes and Partition.of(view, keys)
    if not view.quorate:
        verdict.unknown = "this partition has no quorum"
    elif not survivors:
        reason = f"{step.outlook.name} is the only member"
        verdict.obstacles.append(Obstacle(NO_QUORUM, reason, f"Bring back {absent}.", is_failure=False))
    elif partition and _without_quorum(partition, [step.outlook.id]):
        needed = [node.name for number, node in nodes.items() if _without_quorum(partition, [number])]
        fact, remedy = "", "Spread the votes so that the others have a majority: corosyncctl quorum"
        if any(node.member and node.device not in (None, VOTING) for node in view.nodes):
            fact, remedy = " (the quorum device does not vote on every node)", "Check corosync-qdevice, and its server."
        elif absent:
            fact, remedy = f" ({absent} {'are' if view.missing[1:] else 'is'} missing)", f"Bring back {absent}."
        elif len(needed) == len(nodes) == 2 and view.device_host is None:
            fact, remedy = " (there is no tie-breaker)", "Add a quorum device, with corosyncctl device add, or a third node."
        names = " or ".join(needed) if len(needed) <= 2 else f"one of {listed(needed)}"
        reset = ", and a watchdog would reset the rest" if is_armed else ""
        reason = f"without {names}, the cluster would lose quorum{fact}{reset}"
        verdict.obstacles.append(Obstacle(NO_QUORUM, reason, remedy, is_failure=False))


def _resets_without_quorum(node: Node) -> bool:
    sbd = node.dependents.sbd
    return node.dependents.proxmox_ha or bool(sbd and sbd.running and sbd.diskless)


def _without_quorum(partition: Partition, gone: Collection[int], *, cleanly: bool = False) -> Partition | None:
    """Return the view of a member that would lose quorum without these nodes, even for a moment; None if there is none."""
    rest = partition.without(gone, cleanly=cleanly)
    had_quorum = (partition.seen_by(member).quorate for member in partition.votes.members if member not in gone)
    return rest if rest.interrupted and any(had_quorum) else None


def _check_change(nodes: Nodes, step: Reconfigure, verdict: Verdict) -> None:
    for number, keys in step.keys.items():
        if view := nodes[number].view:
            _check_links(view, keys, step.plan.leaver if step.plan else None, verdict)
            was_zstd, is_zstd = (text_of(each.get(COMPRESSION_KEY)) == "zstd" for each in (nodes[number].keys, keys))
            if was_zstd != is_zstd and not view.corosyncd:
                verdict.refuse(
                    "zstd", f"a switch to or from zstd can crash Corosync on {nodes[number].name}", "Stop that node first."
                )
            if not (step.plan and step.plan.device_stopped):
                _check_device_timeout(nodes[number], keys, verdict)
    if step.plan is None:
        _check_reload(nodes, step, verdict)
        return
    try:
        verdict.stand_alone = vote_change.check(step.plan)
    except Failed as refusal:
        verdict.refuse(NO_QUORUM if isinstance(refusal, vote_change.LosesQuorum) else "votes", str(refusal))


def _check_links(view: Snapshot, keys: Keys, leaver: int | None, verdict: Verdict) -> None:
    """Require that every member stays connected to a node."""
    links = links_of(keys)
    for member in (node for node in view.nodes if links and node.member and node.id not in (view.node, leaver)):
        working = {link.number for link in member.links if link.connected}
        if member.id not in links:
            verdict.refuse("nodelist", f"{member.name} is a member but not in the new nodelist", "Use corosyncctl node remove")
        elif working and working.isdisjoint(links[member.id]):
            reason = f"{view.name(view.node)} would have no working link to {member.name}"
            verdict.refuse("last-link", reason, "Bring another link up first.")


def _check_device_timeout(node: Node, keys: Keys, verdict: Verdict) -> None:
    """Refuse a device timeout that a running corosync-qdevice would miss: it keeps polling at half of the old one."""
    after, lowest = Timers.of(keys), Timers.of(node.keys).device_timeout_ms * 3 // 4
    is_polling = node.view and node.view.votes and node.view.votes.device is not None
    if is_polling and after.has_device and after.device_timeout_ms < lowest:
        verdict.refuse(
            "device-timeout",
            f"the quorum device would lose its vote on {node.name} between polls",
            f"Lower quorum.device.timeout to no less than {lowest} at a time, each followed by corosyncctl restart "
            "--all, or change it while all nodes are stopped.",
        )


def _check_reload(nodes: Nodes, step: Reconfigure, verdict: Verdict) -> None:
    for _, partition in _partitions({number: nodes[number] for number in step.keys}):
        with suppress(Conflict):  # The engine would keep its settings.
            after = partition.reloaded({number: keys for number, keys in step.keys.items() if number in partition.votes.members})
            if partition.quorate and after.interrupted:
                numbers = f": {counted(after.total, 'vote')} present, {after.needed} needed"
                reason = f"the cluster would lose quorum{' for a moment' if after.quorate else numbers}"
                verdict.refuse(NO_QUORUM, reason, "Change the votes in smaller steps, as corosyncctl node add does.")


def _check_expected(nodes: Nodes, votes: int, verdict: Verdict) -> None:
    """Only warn: the engine refuses a number that costs quorum, and only the administrator knows whether a node is off."""
    for view, partition in _partitions(nodes):
        if view.missing and partition.expecting(votes).needed < partition.needed:
            missing = listed(node.name for node in view.missing)
            own = nodes[view.node].dependents
            fence = "; with quorum, this one fences the nodes that it has lost" if own.any_running and not view.quorate else ""
            reason = f"unless you have powered off {missing}, two partitions can have quorum at once{fence}"
            verdict.warnings.append(Obstacle("expected-votes", reason))
