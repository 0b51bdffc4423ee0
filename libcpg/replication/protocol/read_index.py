"""Confirms a batch of reads without a log entry, so that a read costs no sync.

The reader asks all replicas for their reports. If a majority still has its epoch after the reads began, no later epoch had
confirmed anything by then, and whatever was confirmed is within the longest of their logs. The reads wait until that is applied.
"""

from __future__ import annotations

from libcpg.replication.protocol.wire import ENTRY, Report


class ReadIndex:
    """The replies for one batch."""

    def __init__(self, node: int, incarnation: int, number: int, majority: int) -> None:
        self.request = ENTRY.pack(node, incarnation, number)
        """The body of the READ message, and of each reply."""
        self._majority = majority
        self._replies: dict[int, Report] = {}
        self._own: Report | None = None

    def answered(self, node: int, sender: Report, body: bytes) -> None:
        if body == self.request and sender.log_epoch == sender.promised:
            self._replies[node] = sender

    def is_reached(self, own: Report) -> bool:
        """Return whether a replica that is ready, and has this report, may answer the reads."""
        epoch = own.history, own.promised, own.leader
        lengths = sorted(each.last for each in self._replies.values() if (each.history, each.promised, each.leader) == epoch)
        needed = [self._own_length(own), *lengths][: self._majority]
        return len(needed) == self._majority and own.commit >= max(needed)

    def _own_length(self, own: Report) -> int:
        """Return the length of the reader's own log when it first had this epoch, which steady writes would keep extending."""
        if self._own is None or self._own.promised != own.promised:
            self._own = own
        return self._own.last
