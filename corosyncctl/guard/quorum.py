"""The condition of votequorum: a node that has quorum, and is not being stopped, keeps it in its own view."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace

from corosyncctl.cluster.prediction import COMPRESSION_KEY, Keys, Partition, links_of
from corosyncctl.cluster.snapshot import VOTING, Snapshot
from corosyncctl.cluster.timers import Timers
from corosyncctl.guard import vote_change
from corosyncctl.guard.facts import Node, Nodes
from corosyncctl.guard.steps import Expect, How, Reconfigure, Step, Stop
from corosyncctl.guard.verdict import Harm, Verdict
from corosyncctl.tool import Failed, counted, listed
from corosyncd.engines.votequorum.configuration import Conflict
from corosyncd.icmap.values import text_of


def check(nodes: Nodes, step: Step, verdict: Verdict) -> None:
    """Add this party's findings to the verdict."""
    if isinstance(step, Stop) and step.how is not How.REMOVE:
        _check_stop(nodes, step, verdict)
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
    device = f" and a quorum device with {counted(electorate.device_votes, 'vote')}" * bool(electorate.device_votes)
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
        verdict.refuse(f"the daemon on {listed(hung)} does not respond; see corosyncctl explain --ssh")
    # If only the stopping node was asked, its view stands for those of the others.
    for view, partition in _partitions(staying if any(node.view for node in staying.values()) else nodes):
        # A daemon that has just died stays a member until the timeouts expire.
        dead = [number for number, node in staying.items() if not node.running and number in partition.votes.members]
        if loss := _loss(view, partition, replace(step, nodes=[*step.nodes, *dead], how=How.KILL) if dead else step):
            armed = [node.name for node in staying.values() if _resets_without_quorum(node)]
            reset = f" A watchdog could then reset {listed(armed)}." if armed else ""
            verdict.refuse(f"{loss[0]}.{reset} {loss[1]}", forceable=not armed, harm=Harm.QUORUM)
            break
    for node in (nodes[number] for number in step.nodes if step.how is How.RESTART):
        # With two_node, a node that is quorate alone waits for the other one after a start.
        if node.view and node.view.quorate and 0 < len(node.view.missing) == len(node.view.nodes) - 1:
            missing = listed(each.name for each in node.view.missing)
            text = f"{node.name} is the only member, and might not regain quorum without {missing}; bring that back first"
            verdict.refuse(text, forceable=True, harm=Harm.QUORUM)


def _resets_without_quorum(node: Node) -> bool:
    sbd = node.dependents.sbd
    return node.dependents.proxmox_ha or bool(sbd and sbd.running and sbd.diskless)


def _loss(view: Snapshot, partition: Partition, step: Stop) -> tuple[str, str] | None:
    """Return which member of a partition would lose quorum, and the remedy; None if there is none."""
    if not any(partition.seen_by(member).quorate for member in partition.votes.members if member not in step.nodes):
        return None
    rest = partition.without(step.nodes, cleanly=step.how is not How.KILL)
    if not rest.interrupted:
        return None
    (survivor,) = view.named([str(rest.votes.own_id)])
    advice = "Use corosyncctl stop --all and start --all instead"
    if survivor.device not in (None, VOTING):
        advice = f"Check corosync-qdevice first: the quorum device is {survivor.device} on {survivor.name}"
    elif view.missing:
        advice = f"Bring back {listed(node.name for node in view.missing)} first"
    numbers = f"{counted(rest.total, 'vote')} present, {rest.needed} needed"
    return f"without {listed(map(view.name, step.nodes))}, {survivor.name} would lose quorum: {numbers}", advice


def _check_change(nodes: Nodes, step: Reconfigure, verdict: Verdict) -> None:
    for number, keys in step.keys.items():
        if view := nodes[number].view:
            _check_links(view, keys, step.plan.leaver if step.plan else None, verdict)
            was_zstd, is_zstd = (text_of(each.get(COMPRESSION_KEY)) == "zstd" for each in (nodes[number].keys, keys))
            if was_zstd != is_zstd and not view.corosyncd:
                verdict.refuse(f"a switch to or from zstd can crash Corosync on {nodes[number].name}; stop that node first")
            if not (step.plan and step.plan.device_stopped):
                _check_device_timeout(nodes[number], keys, verdict)
    if step.plan is None:
        _check_reload(nodes, step, verdict)
        return
    try:
        verdict.stand_alone = vote_change.check(step.plan)
    except Failed as refusal:
        verdict.refuse(str(refusal), harm=Harm.QUORUM if isinstance(refusal, vote_change.LosesQuorum) else Harm.OTHER)


def _check_links(view: Snapshot, keys: Keys, leaver: int | None, verdict: Verdict) -> None:
    """Require that every member stays connected to a node."""
    links = links_of(keys)
    for member in (node for node in view.nodes if links and node.member and node.id not in (view.node, leaver)):
        working = {link.number for link in member.links if link.connected}
        if member.id not in links:
            verdict.refuse(f"{member.name} is a member but not in the new nodelist; use corosyncctl node remove")
        elif working and working.isdisjoint(links[member.id]):
            verdict.refuse(f"{view.name(view.node)} would have no working link to {member.name}; bring another link up first")


def _check_device_timeout(node: Node, keys: Keys, verdict: Verdict) -> None:
    """Refuse a device timeout that a running corosync-qdevice would miss: it keeps polling at half of the old one."""
    after, lowest = Timers.of(keys), Timers.of(node.keys).device_timeout_ms * 3 // 4
    is_polling = node.view and node.view.votes and node.view.votes.device is not None
    if is_polling and after.has_device and after.device_timeout_ms < lowest:
        verdict.refuse(
            f"the quorum device would lose its vote on {node.name} between polls. Lower quorum.device.timeout to no less than "
            f"{lowest} at a time, each followed by corosyncctl restart --all, or change it while all nodes are stopped"
        )


def _check_reload(nodes: Nodes, step: Reconfigure, verdict: Verdict) -> None:
    for _, partition in _partitions({number: nodes[number] for number in step.keys}):
        with suppress(Conflict):  # The engine would keep its settings.
            after = partition.reloaded({number: keys for number, keys in step.keys.items() if number in partition.votes.members})
            if partition.quorate and after.interrupted:
                numbers = f": {counted(after.total, 'vote')} present, {after.needed} needed"
                verdict.refuse(
                    f"the cluster would lose quorum{' for a moment' if after.quorate else numbers}; change the votes in smaller "
                    "steps, as corosyncctl node add does",
                    harm=Harm.QUORUM,
                )


def _check_expected(nodes: Nodes, votes: int, verdict: Verdict) -> None:
    """Only warn: the engine refuses a number that costs quorum, and only the administrator knows whether a node is off."""
    for view, partition in _partitions(nodes):
        if view.missing and partition.expecting(votes).needed < partition.needed:
            missing = listed(node.name for node in view.missing)
            own = nodes[view.node].dependents
            fence = "; with quorum, this one fences the nodes that it has lost" if own.any_running and not view.quorate else ""
            verdict.warnings.append(f"unless you have powered off {missing}, two partitions can have quorum at once{fence}")
