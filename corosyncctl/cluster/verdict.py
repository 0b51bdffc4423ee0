"""Describes a snapshot's quorum state, how to regain quorum, and how to take a node out without losing it."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from corosyncctl.cluster.snapshot import VOTING, ObservedNode, Snapshot, Votes
from corosyncctl.tool import counted, listed

WARNING: Final = 1
"""Exit status, by the Nagios convention."""
_DO_NOT: Final = "do not lower the expected votes (risk of split brain)."


def verdict(snapshot: Snapshot) -> str:
    """Describe the quorum state, with the vote counts."""
    votes = snapshot.votes
    if votes is None:
        return "quorate" if snapshot.quorate else "NO QUORUM"
    numbers = f"{counted(votes.total, 'vote')} of {max(votes.expected, votes.total)}, {votes.needed} needed"
    if not snapshot.quorate and votes.total >= votes.needed and "wait_for_all" in votes.features:
        numbers += " once all nodes have been seen"
    return f"quorate: {numbers}" if snapshot.quorate else f"NO QUORUM: {numbers}"


def quorum_advice(snapshot: Snapshot, running: Sequence[ObservedNode] | None = ()) -> str:
    """Describe which voters would restore quorum, and what to do if they never return.

    ``running`` lists missing nodes that respond although their links are down, or is None if they were not probed. Lowering the
    expected votes while one of them runs could leave two quorate partitions.
    """
    absent, votes = snapshot.missing, snapshot.votes
    if votes is None or not absent:
        return "Quorum returns when the quorum device or more nodes vote."
    voters = _missing_voters(snapshot, votes)
    if alive := [node.name for node in absent if node.reachable or node in (running or ())]:
        return f"{voters} {listed(alive)} still {'answers' if len(alive) == 1 else 'answer'}: {_DO_NOT}"
    if held := [node.name for node in snapshot.quarantined]:
        return (
            f"{voters} {listed(held)} {'is' if len(held) == 1 else 'are'} quarantined, so missing nodes may be running: {_DO_NOT}"
        )
    if running is None:
        return f"{voters} To check whether the missing nodes are still running: corosyncctl explain quorum"
    either = "it is" if len(absent) == 1 else "they are"
    return (
        f"{voters} Only if you have confirmed that {either} powered off (risk of split brain):\n"
        f"  corosyncctl quorum expect {sum(node.votes or 0 for node in snapshot.nodes if node.member) + votes.device_votes or 1}"
    )


def removal_advice(snapshot: Snapshot, node: int, unstable: Collection[int]) -> str:
    """Describe how to take one of the ``unstable`` nodes out, provided that the others have quorum without all of them."""
    name, votes = snapshot.name(node), snapshot.votes
    stable = [each for each in snapshot.nodes if each.member and each.id not in unstable]
    if votes:
        device = votes.device_votes if all(each.device in (None, VOTING) for each in stable) else 0
        if not snapshot.quorate or sum(each.votes or 0 for each in stable) + device < votes.needed:
            return f"Keep {name} running: its vote may be needed for quorum."
    advice = f"To take it out until it is repaired, move its services and run on {name}: systemctl stop corosync"
    # Only a member can be expelled, and corosync-qdevice's unit would restart its daemon.
    is_peer = node != snapshot.node and any(each.member and each.id == node for each in snapshot.nodes)
    if is_peer and snapshot.device_host is None:
        advice += f"\nOr on another member, which triggers any fencing: corosyncctl expel {node}"
    return advice


def _missing_voters(snapshot: Snapshot, votes: Votes) -> str:
    absent, lacking = snapshot.missing, votes.needed - votes.total
    if lacking <= 0:
        return f"After a start, all nodes must first be seen together (wait_for_all): start {listed(n.name for n in absent)}."
    device = ", or perhaps with the quorum device" if any(node.device not in (None, VOTING) for node in snapshot.nodes) else ""
    weights = [node.configured_votes if node.votes is None else node.votes for node in absent]
    sufficient = [node.name for node, weight in zip(absent, weights, strict=True) if weight >= lacking]
    if sum(weights) < lacking:
        return "The missing nodes alone have too few votes to restore quorum."
    if 0 < len(sufficient) <= 3:
        voters = " or with ".join(sufficient)
    elif sum(weights) == lacking and all(weights):
        voters = listed(node.name for node in absent)
    elif len(set(weights)) == 1:
        voters = f"any {counted(-(-lacking // weights[0]), 'more node')}"
    else:
        voters = counted(lacking, "more vote")
    return f"Quorum returns with {voters}{device}."
