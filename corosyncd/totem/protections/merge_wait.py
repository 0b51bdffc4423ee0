"""Lets a ring that has lost quorum finish its synchronisation round, and so notify its clients, before it merges.

The round's first frame makes every node that hears it start a merge, and a gather stops the round. Corosync's ring of one usually
wins that race, but a round that crosses processes never does. If the merge then fails, as it does over a broken path, the node
keeps reporting its old quorum. It therefore ignores non-members until the round ends. Their joins are repeated; keeping the
old ones instead would revive suspicions that their senders have dropped.

A ring that could have quorum waits only if it has dropped a node that it still hears, as over a broken path. Otherwise it would
report the eviction of a node that is about to return.
"""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.totem.protections.view import View

LONGEST_WAIT: Final = 0.25
"""Seconds after which the merge proceeds anyway, because the round may be waiting for a quorum device or a hung engine."""
CONSENSUS_FRACTION: Final = 0.25
"""The wait's limit as a fraction of the consensus timeout, which is already running on the nodes that want to merge."""


class MergeWait:
    """The time during which the installed ring does not merge."""

    def __init__(self) -> None:
        self._until = -inf

    def installed(self, must_report: bool, consensus: float, now: float) -> None:
        """Start the wait for a new ring, if it has a loss of quorum or such an eviction to report."""
        self._until = now + min(LONGEST_WAIT, CONSENSUS_FRACTION * consensus) if must_report else -inf

    def ignores(self, view: View, node: int, now: float) -> bool:
        """Return whether to drop a node's join or foreign frame."""
        return now < self._until and view.operational and node not in view.members

    def round_ended(self) -> None:
        """End the wait."""
        self._until = -inf
