"""What the replicas' directories mean for a forced recovery.

A forced recovery continues from the newest log. An operator who has put a backup into a directory wants that instead, unless the
backup is a leftover. The library cannot tell which, so it refuses wherever the choice would matter.

After a total loss, fencing tokens start from the clock, as those of a new service do. But releases up to 3.0.0 have scaled some
services' tokens far beyond that, so they are scaled again if a directory may belong to such a service.
"""

from __future__ import annotations

from contextlib import suppress

from libcpg.replication.disk.storage import StateDirectory
from libcpg.replication.protocol import wire
from libcpg.replication.protocol.election import Reports
from libcpg.replication.protocol.log import logger
from libcpg.replication.protocol.peers import Peers
from libcpg.replication.protocol.wire import Origin, Report


class Directories:
    """This replica's directory, and what the others have published about theirs. ``Reports`` include this replica's own."""

    def __init__(self, node: int, peers: Peers, storage: StateDirectory | None) -> None:
        self._node, self._peers, self._storage = node, peers, storage
        self.traces: list[str] = []
        """While this replica has no state, the files that seem to have some."""
        self._has_unusable_backup = False

    def look_for_traces(self, log_epoch: int) -> None:
        if self._storage is not None:
            self.traces = [] if log_epoch else self._storage.find_traces()
            self._has_unusable_backup = any(map(self._storage.looks_like_backup, self.traces))

    def recheck_traces(self, log_epoch: int) -> None:
        """Notice that the operator has moved them away. An error, such as a lack of descriptors, must not stop the replica."""
        if self.traces:
            with suppress(OSError):
                self.look_for_traces(log_epoch)

    def report_trailer(self, own: Report) -> bytes:
        """Return what a REPORT says about this replica's directory."""
        trailer = wire.TRACES if self.traces else b""
        if origin := self._origin(self._node, own):
            trailer += wire.pack_origin(origin)
        if self._storage is not None and self._storage.has_small_tokens and own.flags & wire.RESTARTED and not own.log_epoch:
            trailer += wire.SMALL_TOKENS
        return trailer

    def may_have_scaled_tokens(self, reports: Reports) -> bool:
        """Return whether replicas without state may have belonged to a service with scaled tokens."""
        small = {node for node, each in self._peers.published.items() if each.has_small_tokens}
        if self._storage is not None and self._storage.has_small_tokens:
            small.add(self._node)
        return any(report.flags & wire.RESTARTED for node, report in reports.items() if node not in small)

    def explain_loss(self, reports: Reports) -> None:
        with suppress(OSError):
            if problem := self.obstacle(reports):
                logger.error("%s", problem)

    def obstacle(self, reports: Reports) -> str:
        """Return why a recovery must not be forced, if there is a reason."""
        self.look_for_traces(reports[self._node].log_epoch)
        if any(report.log_epoch for report in reports.values()):
            return self.conflict(reports)
        nodes = sorted(node for node, each in self._peers.published.items() if each.has_traces)
        if not self.traces and not nodes:
            return ""
        problem = self._unusable_files(self._node if self.traces else nodes[0])
        advice = "Move those files away to begin empty, or close it and restore a whole, uncompressed backup as GROUP.NODE.db"
        return f"no replica has any state, and {problem}. {advice}"

    def conflict(self, reports: Reports) -> str:
        """If a recovery would have to choose between a backup and another state, describe that."""
        states = {node: (each.log_epoch, each.last, each.digest) for node, each in reports.items() if each.log_epoch}
        origins = {node: self._origin(node, reports[node]) for node in sorted(reports)}
        # Prefer a backup that is in use: the replicas that share its directory take it for one that they cannot use.
        node = max(origins, key=lambda each: (origins[each], each in states))
        if origins[node] == Origin.OWN:
            return ""
        problem = f"node {node} has a backup" if node in states else f"{self._unusable_files(node)}. That may be a backup"
        others = [each for each in sorted(states) if states[each] != states.get(node)]
        if origins[node] == Origin.COPY:  # If each replica has a copy of its database, the newest is the service's state.
            others = [each for each in others if origins[each] == Origin.OWN]
        if not others:
            return ""
        where = " and ".join(f"node {each}" for each in others)
        return (
            f"{problem}, but the state directory of {where} is not empty. Close all replicas, and move away the files of the "
            "state that you do not want. Any confirmed commands that only it has are then lost"
        )

    def _origin(self, node: int, report: Report) -> int:
        """Return the Origin of a replica's state or, if it has none, of its traces."""
        if report.history and report.log_epoch:
            return Origin.OWN
        if node != self._node:
            if (published := self._peers.published.get(node)) is not None:
                return published.origin
            return Origin.BACKUP if report.log_epoch else Origin.OWN  # Its REPORT may have been lost.
        if self._storage is not None and report.log_epoch:
            return self._storage.origin
        return Origin.BACKUP if self._has_unusable_backup else Origin.OWN

    def _unusable_files(self, node: int) -> str:
        if node == self._node:
            return f"this replica cannot use {', '.join(self.traces)} in its directory"
        return f"the replica on node {node} cannot use some files in its directory, which its log names"
