"""Finds the replicas whose applied log differs from this replica's, and those whose results do.

Replicas whose logs differ regard each other as absent, so only a majority that agrees can serve. A replica that differs from such
a majority stops. Different results count as different logs on a *strict* replica, and are otherwise only reported.

Every message has the *full digest*, of entries and results, at its sender's commit index. A REPORT also has the *entry digest*,
unless its sender is strict. A pair of replicas uses the full digest if either is strict, so that both reach the same verdict.

Only a replica that has got as far can check a digest. If it finds a difference, it publishes its own digest for that index, so
that the other finds it too.
"""

from __future__ import annotations

from libcpg.replication.errors import Diverged
from libcpg.replication.protocol.log import Log, logger
from libcpg.replication.protocol.peers import Peers
from libcpg.replication.protocol.wire import READY, REPORT_PREFIX, Published, Report, pack_checkpoints, pack_entry_checkpoints


class Divergence:
    """Maintains ``Peers.differing`` and ``Peers.differing_results``."""

    def __init__(self, node: int, log: Log, peers: Peers, majority: int) -> None:
        self._node, self._log, self._peers, self._majority = node, log, peers, majority
        self._restored = 0, 0, 0
        self._doubted: set[int] = set()

    @property
    def _strict(self) -> bool:
        return self._log.strict

    def restored(self, history: int, log_epoch: int) -> None:
        """Note where the log stood on disk. A majority had got at least as far before this process received any report."""
        self._restored = history, log_epoch, self._log.commit

    def report_body(self) -> bytes:
        """Return the body of this replica's REPORT, up to the ``report_trailer``."""
        if not self._peers.differing:
            return REPORT_PREFIX
        indexes = [report.commit for report in self._peers.differing.values()]
        body = REPORT_PREFIX + pack_checkpoints(self._log.full_digests.checkpoints(indexes))
        if not self._strict:
            body += pack_entry_checkpoints(self._log.entry_digests.checkpoints(indexes))
        return body

    def report_trailer(self) -> bytes:
        """Return the end of a REPORT. It changes with the commit index, which is no reason to send one."""
        if self._strict:
            return b""
        return pack_entry_checkpoints([(self._log.commit, self._log.entry_digests.latest)])

    def count_lenient(self) -> int:
        """Count the replicas that compare entry digests with this one, and itself. They can apply CHAIN_ENTRIES."""
        if self._strict:
            return 0
        return 1 + sum(bool(each.entries) for each in self._peers.published.values())

    def needs_report(self, node: int, history: int) -> bool:
        """Return whether a node's full digest differs, and only its first REPORT can tell whether its entries do."""
        if self._strict or node in self._peers.published:
            return False
        peer = self._peers.reports[node]
        return peer.history == history and self._log.full_digests.contradict([(peer.commit, peer.digest)])

    def vouches_for(self, node: int, index: int) -> bool:
        """Return whether a node's log is known to match this one, at least up to ``index``."""
        peer = self._peers.reports[node]
        if peer.commit < index:
            return False
        if self._log.full_digests.at(peer.commit) == peer.digest:
            return True
        published = self._published(node)
        if published is None or self._is_strict_with(node):
            return False
        commit, digest = published.entries[-1]
        return commit >= index and self._log.entry_digests.at(commit) == digest

    def compare(self, node: int, history: int, log_epoch: int) -> None:
        """Compare a node's latest report with the log, which has this history and epoch."""
        peers = self._peers
        peer = peers.reports[node]
        if not (history and history == peer.history and log_epoch and peer.log_epoch):
            peers.differing.pop(node, None)
            peers.differing_results.discard(node)
        elif self._differs(node, peer, log_epoch):
            if node not in peers.differing:
                self._log_difference(node)
            peers.differing[node] = peer
            peers.differing_results.discard(node)
        else:
            peers.differing.pop(node, None)
            if self._strict:
                peers.differing_results.discard(node)
            else:
                self._compare_results(node, peer)

    def doubtful(self, log_epoch: int) -> list[int]:
        """Return the nodes whose shorter logs differ where this one, stored by a strict replica, has only full digests.

        Perhaps only the results differ. But if this log is a stray one, it must not replace theirs, so they do not count until it
        has entered an epoch with the replicas that confirmed it, or all replicas are present.
        """
        history, stored_epoch, commit = self._restored
        log = self._log
        if log_epoch != stored_epoch or not history or self._strict or not log.covers_entries:
            return []
        return [
            node
            for node, peer in self._peers.reports.items()
            if peer.history == history
            and peer.last < commit
            and log.entry_digests.at(peer.commit) is None
            and log.full_digests.contradict([(peer.commit, peer.digest)])
        ]

    def log_doubt(self, node: int) -> None:
        """Explain, once, why a ``doubtful`` node does not count."""
        if node not in self._doubted:
            self._doubted.add(node)
            logger.warning("the log of node %d cannot be matched with one stored with strict results; start all replicas", node)

    def check_majority(self, log_epoch: int) -> None:
        """Raise Diverged if a majority agrees on another log, or serves although it has lost a part of this one."""
        history, epoch, commit = self._restored
        behind = [
            node
            for node, each in self._peers.reports.items()
            if (each.promised, each.last) < (epoch, commit) and each.history == history and each.flags & READY
        ]
        # This needs no entry digests, which a replica lacks from before a fetched snapshot.
        for nodes in (behind, self.doubtful(log_epoch)):
            if len(nodes) >= self._majority:
                raise Diverged(f"the state directories of nodes {sorted(nodes)} were rolled back behind this replica's")
        for node in self._peers.differing:
            nodes = self._side_of(node)
            if len(nodes) >= self._majority:
                subject = "commands or results" if self._strict else "applied commands"
                raise Diverged(f"this replica's {subject} differ from those of nodes {sorted(nodes)}")

    def _side_of(self, node: int) -> list[int]:
        """Return the nodes that have the same log as one that differs."""
        position = self._position(node)
        if position is None:
            return []
        _, commit, digest = position
        own = self._log.full_digests if self._strict else self._log.entry_digests
        # If this log has passed through that position, the replicas that merely lag report it too.
        candidates = self._peers.differing if own.at(commit) == digest else self._peers.reports
        return [each for each in candidates if self._position(each) == position]

    def _position(self, node: int) -> tuple[int, int, int] | None:
        """Return a node's history, commit index and digest, if it has sent the kind of digest that can stop this replica."""
        peer = self._peers.reports[node]
        if self._strict:
            return peer.history, peer.commit, peer.digest
        published = self._published(node)
        if published is None or not published.entries:
            return None
        return peer.history, *published.entries[-1]

    def _published(self, node: int) -> Published | None:
        """Return a node's latest REPORT, unless that describes another history than its present one."""
        published = self._peers.published.get(node)
        if published is None or published.history != self._peers.reports[node].history:
            return None
        return published

    def _is_strict_with(self, node: int) -> bool:
        if self._strict:
            return True
        published = self._peers.published.get(node)
        return published is not None and not published.entries

    def _differs(self, node: int, peer: Report, log_epoch: int) -> bool:
        log = self._log
        # The log of an epoch holds everything that was confirmed in earlier epochs.
        if (peer.log_epoch > log_epoch and peer.last < log.commit) or (peer.log_epoch < log_epoch and log.last < peer.commit):
            return True
        is_strict = self._is_strict_with(node)
        if is_strict and (digest := log.full_digests.at(peer.commit)) is not None:
            return digest != peer.digest
        published = self._published(node)
        if published is None:
            return False
        if is_strict:
            return log.full_digests.contradict(published.full)
        return log.entry_digests.contradict(published.entries)

    def _compare_results(self, node: int, peer: Report) -> None:
        digest, known = self._log.full_digests.at(peer.commit), self._peers.differing_results
        if digest == peer.digest:
            known.discard(node)
        elif digest is not None and node not in known:
            known.add(node)
            logger.error(
                "the replicas on nodes %d and %d have returned different results, and both keep serving. Unless only the "
                "encoding differs, as with pickle, apply() has changed or is not deterministic: correct it, and restart the "
                "replica that is wrong without its files",
                *sorted((self._node, node)),
            )

    def _log_difference(self, node: int) -> None:
        if self._is_strict_with(node):
            logger.error(
                "ignoring the replica on node %d, whose commands or results differ from this replica's: "
                "a state directory was rolled back, or apply() has changed or is not deterministic",
                node,
            )
        else:
            logger.error(
                "ignoring the replica on node %d, which has applied other commands than this replica: "
                "a state directory was rolled back, or apply() ran out of memory or another resource",
                node,
            )
