"""Decides when a replica reports LOST, which fails its commands and invites a forced recovery.

Reports of different ages can show a loss that never happened: one replica recovers unheard, and then another restarts. So a
report counts only if it is newer than the suspicion. Until then, its sender may have the state, like an absent replica.
"""

from __future__ import annotations

from collections.abc import Mapping

from libcpg.replication.protocol.election import Quorums, Reports


class SuspectedLoss:
    """Exists for as long as the latest reports show that too few replicas have state."""

    def __init__(self, node: int, quorums: Quorums, interval: float, now: float) -> None:
        self._node, self._quorums, self._interval = node, quorums, interval
        self._since = now
        self._first_heard: dict[int, float] = {}

    def is_confirmed(self, present: Reports, heard_at: Mapping[int, float]) -> bool:
        """Return whether fresh reports alone show the loss. ``heard_at`` has the arrival time of each peer's latest."""
        self._first_heard = {
            node: self._first_heard.get(node, time) for node, time in heard_at.items() if node in present and time >= self._since
        }
        # The first reports may have been queued before the suspicion, so wait for a later heartbeat.
        fresh = {node for node, first in self._first_heard.items() if heard_at[node] >= first + self._interval}
        counted = (fresh | {self._node}) - _fetching(present)
        return self._quorums.is_lost({node: present[node] for node in counted})


def _fetching(present: Reports) -> set[int]:
    """Return the replicas that are fetching the state from a leader that is still present, which needs no further election."""
    epochs = {(each.incarnation, each.log_epoch) for each in present.values() if each.log_epoch == each.promised}
    return {node for node, each in present.items() if not each.history and (each.leader, each.promised) in epochs}
