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
    numbers = f"{counted(votes.total, 'vote')} of {max(votes.expected, votes.total)}, {votes.needed} needed"
    if not snapshot.quorate and votes.total >= votes.needed and "wait_for_all" in votes.features:
        numbers += " once all nodes have been seen"
    return f"quorate: {numbers}" if snapshot.quorate else f"NO QUORUM: {numbers}"
