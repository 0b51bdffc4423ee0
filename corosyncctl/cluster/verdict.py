"""A snapshot's quorum decision in words, and what would change it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from corosyncctl.cluster.snapshot import Node, Snapshot
from corosyncctl.tool import counted, listed

WARNING: Final = 1
CRITICAL: Final = 2
"""Exit statuses, by the Nagios convention."""


def verdict(snapshot: Snapshot) -> str:
    """The quorum decision with its numbers."""
    votes = snapshot.votes
    if votes is None:
        return "quorate" if snapshot.quorate else "NO QUORUM"
    numbers = f"{counted(votes.total, 'vote')} of {max(votes.expected, votes.total)}, {votes.needed} needed"
    return f"quorate: {numbers}" if snapshot.quorate else f"NO QUORUM: {numbers}"


def way_back(snapshot: Snapshot, running: Sequence[Node] | None = ()) -> str:
    """Which nodes would restore quorum, and what to do if they never return.

    ``running`` are missing nodes that still answer, besides those whose links are up; None if that was not checked.
    Lowering the expected votes while one of them runs could leave two quorate partitions.
    """
    absent, votes = snapshot.missing, snapshot.votes
    if votes is None or not absent:
        return "Quorum returns when the quorum device or more nodes vote."
    if votes.total >= votes.needed:
        return "There are enough votes, but all nodes must first be seen together (wait_for_all): start the missing ones."
    lacking = votes.needed - votes.total
    weights = [node.configured_votes if node.votes is None else node.votes for node in absent]
    if sum(weights) < lacking:
        return "All configured nodes together have too few votes: compare quorum.expected_votes with the nodes' votes."
    sufficient = [node.name for node, weight in zip(absent, weights, strict=True) if weight >= lacking]
    if 0 < len(sufficient) <= 3:
        ways = " or with ".join(sufficient)
    elif sum(weights) == lacking and all(weights):
        ways = listed(node.name for node in absent)
    elif len(set(weights)) == 1:
        ways = f"any {counted(-(-lacking // weights[0]), 'more node')}"
    else:
        ways = counted(lacking, "more vote")
    if alive := [node.name for node in absent if node.reachable or node in (running or ())]:
        return (
            f"Quorum returns with {ways}. {listed(alive)} still {'answers' if len(alive) == 1 else 'answer'}: "
            "do not lower the expected votes (risk of split brain)."
        )
    if held := [node.name for node in snapshot.quarantined]:
        return (
            f"Quorum returns with {ways}. {listed(held)} {'is' if len(held) == 1 else 'are'} quarantined, so missing nodes "
            "may be running: do not lower the expected votes (risk of split brain)."
        )
    if running is None:
        return f"Quorum returns with {ways}. corosyncctl explain quorum checks whether the missing nodes are still running."
    either = "it is" if len(absent) == 1 else "they are"
    return (
        f"Quorum returns with {ways}. Only if you have confirmed that {either} powered off (risk of split brain):\n"
        f"  corosyncctl quorum expect {sum(node.votes or 0 for node in snapshot.nodes if node.member) or 1}"
    )
