"""Describes a snapshot's quorum state."""

from __future__ import annotations

from typing import Final

from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.tool import counted

WARNING: Final = 1
"""Exit status, by the Nagios convention."""


def verdict(snapshot: Snapshot) -> str:
    """Describe the quorum state, with the vote counts."""
    votes = snapshot.votes
    if votes is None:
        return "quorate" if snapshot.quorate else "NO QUORUM"
    expected, configured = max(votes.expected, votes.total), votes.device_votes + sum(n.configured_votes for n in snapshot.nodes)
    # After a start, votequorum may leave the device out of the expected votes until it has seen all votes together.
    if votes.device_votes and votes.needed == configured // 2 + 1:
        expected = max(expected, configured)
    numbers = f"{counted(votes.total, 'vote')} of {expected}, {votes.needed} needed"
    if not snapshot.quorate and votes.total >= votes.needed and "wait_for_all" in votes.features:
        numbers += " once all nodes have been seen"
    return f"quorate: {numbers}" if snapshot.quorate else f"NO QUORUM: {numbers}"
