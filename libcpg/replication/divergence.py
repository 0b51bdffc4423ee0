"""Finds the replicas whose applied log differs from this replica's, in its entries or in their results.

There is one rule, whatever the cause: replicas that differ regard each other as absent, so only a majority that agrees can serve.
A replica that differs from such a majority stops.

Every report has the digest at its sender's commit index, which only a replica that has got as far can check. If that replica
finds a difference, it publishes its own digest for that index, so that the other finds it too.
"""

from __future__ import annotations

from libcpg.replication.errors import Diverged
from libcpg.replication.log import Log, logger
from libcpg.replication.peers import Peers
from libcpg.replication.wire import CHECKPOINT, CHECKS_ENTRIES, READY, Report


class Divergence:
    """Maintains ``Peers.differing``."""

    def __init__(self, log: Log, peers: Peers, majority: int) -> None:
        self._log, self._peers, self._majority = log, peers, majority
        self._published: dict[int, tuple[Report, list[tuple[int, int]]]] = {}
        """Each node's latest REPORT that had a body, with its checkpoints."""
        self._restored = 0, 0, 0

    def restored(self, history: int, log_epoch: int) -> None:
        """Note where the log stood on disk. A majority had got at least as far before this process received any report."""
        self._restored = history, log_epoch, self._log.commit

    def report_body(self) -> bytes:
        """Return the body of this replica's REPORT."""
        body = CHECKS_ENTRIES
        for report in self._peers.differing.values():
            if (digest := self._log.digest_at(report.commit)) is not None:
                body += CHECKPOINT.pack(report.commit, digest)
        return body

    def received(self, node: int, sender: Report, body: bytes) -> None:
        """Note the body of a REPORT. Raises MALFORMED."""
        if body.startswith(CHECKS_ENTRIES):
            self._published[node] = sender, list(CHECKPOINT.iter_unpack(body[len(CHECKS_ENTRIES) :]))

    def count_capable(self) -> int:
        """Count the other replicas present that can include entries in their digests."""
        reports = self._peers.reports
        return sum(
            node in reports and reports[node].incarnation == each.incarnation for node, (each, _) in self._published.items()
        )

    def compare(self, node: int, history: int, log_epoch: int) -> None:
        """Compare a node's latest report with the log, which has this history and epoch."""
        peer, differing = self._peers.reports[node], self._peers.differing
        if history and history == peer.history and log_epoch and peer.log_epoch and self._differs(node, peer, log_epoch):
            if node not in differing:
                logger.error(
                    "ignoring the replica on node %d, whose commands or results differ from this replica's: "
                    "a state directory was rolled back, or apply() has changed or is not deterministic",
                    node,
                )
            differing[node] = peer
        elif differing:
            differing.pop(node, None)

    def check_majority(self) -> None:
        """Raise Diverged if a majority agrees on another log, or serves although it has lost a part of this one."""
        history, epoch, commit = self._restored
        behind = [
            node
            for node, each in self._peers.reports.items()
            if (each.promised, each.last) < (epoch, commit) and each.history == history and each.flags & READY
        ]
        if len(behind) >= self._majority:  # This needs no digests, which a replica lacks from before a fetched snapshot.
            raise Diverged(f"the state directories of nodes {sorted(behind)} were rolled back behind this replica's")
        for other in self._peers.differing.values():
            position = other.history, other.commit, other.digest
            # If this log has passed through that position, the replicas that merely lag report it too.
            is_shared = self._log.digest_at(other.commit) == other.digest
            reports = self._peers.differing if is_shared else self._peers.reports
            nodes = [node for node, each in reports.items() if (each.history, each.commit, each.digest) == position]
            if len(nodes) >= self._majority:
                raise Diverged(f"this replica's commands or results differ from those of nodes {sorted(nodes)}")

    def _differs(self, node: int, peer: Report, log_epoch: int) -> bool:
        log = self._log
        # The log of an epoch holds everything that was confirmed in earlier epochs.
        if (peer.log_epoch > log_epoch and peer.last < log.commit) or (peer.log_epoch < log_epoch and log.last < peer.commit):
            return True
        if (digest := log.digest_at(peer.commit)) is not None:
            return digest != peer.digest
        sender, checkpoints = self._published.get(node, (peer, []))
        is_current = (sender.incarnation, sender.history) == (peer.incarnation, peer.history)
        return is_current and any(log.digest_at(index) not in (None, digest) for index, digest in checkpoints)
