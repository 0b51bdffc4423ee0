"""Describes a snapshot's quorum state."""

from __future__ import annotations

from typing import Final

from corosyncctl.cluster.snapshot import Snapshot, Votes
from corosyncctl.tool import counted

WARNING: Final = 1
"""Exit status, by the Nagios convention."""


def expected_votes(snapshot: Snapshot, votes: Votes) -> int:
    """Return the expected votes. After a start, votequorum may omit the device's until it has seen all votes together."""
    configured = votes.device_votes + sum(node.configured_votes for node in snapshot.nodes)
    return max(votes.expected, configured) if votes.device_votes and votes.needed == configured // 2 + 1 else votes.expected


def verdict(snapshot: Snapshot) -> str:
    """Describe the quorum state, with the vote counts."""
    votes = snapshot.votes
    if votes is None:
        return "quorate" if snapshot.quorate else "NO QUORUM"
    numbers = f"{counted(votes.total, 'vote')} of {max(expected_votes(snapshot, votes), votes.total)}, {votes.needed} needed"
    if not snapshot.quorate and votes.total >= votes.needed and "wait_for_all" in votes.features:
        numbers += " once all nodes have been seen"
    return f"quorate: {numbers}" if snapshot.quorate else f"NO QUORUM: {numbers}"
