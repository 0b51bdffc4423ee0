"""A replica's view of its peers, and its queue of outgoing messages."""

from __future__ import annotations

import math
import struct
import sys
from collections import deque
from collections.abc import Callable, Collection, Sequence
from numbers import Real
from typing import Any, Final
from zlib import crc32

from coroipc.errors import InvalidParameter, TryAgain
from libcpg.messages import ConfigurationChange, Deliver
from libcpg.replication.protocol.log import logger
from libcpg.replication.protocol.wire import HEADER, LEASE_MAGIC, MAGIC, Published, Report

REPLICA_LIMIT: Final = 32
OUTBOX_LIMIT: Final = 16 << 20
"""The size limit of the outbox in bytes. Further messages are dropped, and the protocol retransmits them."""

SendMany = Callable[[Sequence[bytes]], int]
"""Multicasts one or more of the first messages and returns their number, or raises TryAgain."""


def one_at_a_time(send: Callable[[bytes], object]) -> SendMany:
    """Adapt a function that multicasts a single message."""

    def send_first(messages: Sequence[bytes]) -> int:
        send(messages[0])
        return 1

    return send_first


def check_settings(replicas: object, failure_timeout: Any) -> None:
    """Raise InvalidParameter unless the replica list and the failure timeout are valid."""
    nodes = list(replicas) if isinstance(replicas, Collection) else []
    valid = all(isinstance(node, int) and 0 < node < 1 << 32 for node in nodes)
    if not valid or not 0 < len(nodes) == len(set(nodes)) <= REPLICA_LIMIT:
        raise InvalidParameter(f"replicas: expected 1 to {REPLICA_LIMIT} distinct node ids, such as [1, 2, 3], got {replicas!r}")
    is_number = isinstance(failure_timeout, Real)
    if not is_number or not 0 < failure_timeout <= sys.float_info.max:
        raise InvalidParameter(f"failure_timeout: expected a positive number of seconds, got {failure_timeout!r}")


class Peers:
    """The latest report of each replica in the group. CPG reports exits and partitions; silence reveals a stopped process."""

    def __init__(self, address: tuple[int, int], replicas: Collection[int], failure_timeout: float) -> None:
        self.reports: dict[int, Report] = {}
        self.differing: dict[int, Report] = {}
        """The reports of the replicas that count as absent, because their logs differ from this replica's."""
        self.differing_results: set[int] = set()
        """The replicas that take part, although their results differ from this replica's."""
        self.published: dict[int, Published] = {}
        """The body of each replica's latest REPORT since it joined the group."""
        self.outbox: deque[bytes] = deque()
        self._node, self._pid = address
        self.replicas = frozenset(replicas)
        self.tolerates_failure = len(self.replicas) > 2
        """Whether the others can form a majority without this replica."""
        self._checksum = crc32(struct.pack(f"<{len(self.replicas)}I", *sorted(self.replicas)))
        self.failure_timeout = failure_timeout
        self.lease_prefix = LEASE_MAGIC + struct.pack("<I", self._checksum)
        """The start of a message that has only lease items."""
        self._changed_at = 0.0
        self._received_at = -math.inf
        self._outbox_bytes = 0
        self._heard: dict[int, tuple[int, float]] = {}
        """For each node, the pid that sent its latest report, and when the report arrived."""
        self.reported_at: dict[int, float] = {}
        """When each node's latest report actually arrived. Restarting the failure timers does not change these times."""
        self._members: set[tuple[int, int]] = set()
        self._predecessors: set[tuple[int, int]] = set()
        self._warned: set[tuple[int, int]] = set()
        self._refused: set[tuple[int, int]] = set()

    @property
    def joined(self) -> bool:
        """Whether this process is in the group, and is the longest-standing member on its node."""
        return (self._node, self._pid) in self._members and not self._predecessors

    @property
    def has_majority(self) -> bool:
        """Whether a majority of the replicas is in the group, even if some are silent."""
        return len(self.reports) >= len(self.replicas) // 2

    def is_replica(self, node: int, pid: int) -> bool:
        """Return whether this member sent its node's latest report."""
        return node in self._heard and self._heard[node][0] == pid

    def is_gone(self, node: int, incarnation: int) -> bool:
        """Return whether a replica has left the group, restarted or fallen silent. A new member gets time for its first report.

        Silence counts only while other replicas are heard, since a stalled ring silences them all.
        """
        if report := self.reports.get(node):
            return report.incarnation != incarnation or self._received_at - self._heard[node][1] >= self.failure_timeout
        present = node != self._node and any(member == node for member, _ in self._members)
        return not present or self._received_at - self._changed_at >= self.failure_timeout

    def change_members(self, change: ConfigurationChange, now: float) -> None:
        self._changed_at = now
        members = {(member.nodeid, member.pid) for member in change.members}
        if not self._members:
            self._predecessors = {(node, pid) for node, pid in members if node == self._node and pid != self._pid}
            for _, pid in self._predecessors:
                logger.warning("waiting for process %d on this node to leave the group", pid)
        self._members = members
        self._predecessors &= members
        self._warned &= members
        self._refused &= members
        for node, (pid, _) in list(self._heard.items()):
            if (node, pid) not in members:
                self.forget(node)

    def forget(self, node: int) -> None:
        """Discard what a replica has reported."""
        del self._heard[node], self.reports[node]
        self.published.pop(node, None)
        self.differing.pop(node, None)
        self.differing_results.discard(node)

    def excuse_silence(self, now: float) -> None:
        """Extend the failure timers, since no replica could send while the ring was stalled or re-forming."""
        self._changed_at = max(self._changed_at, now - self.failure_timeout / 2)
        for node, (pid, heard) in self._heard.items():
            self._heard[node] = pid, max(heard, now - self.failure_timeout / 2)

    def disconnect(self) -> None:
        self._members = set()
        for node in list(self.reports):
            self.forget(node)
        self.clear_outbox()

    def alive(self, now: float) -> dict[int, Report]:
        return {
            node: self.reports[node]
            for node, (_, heard) in self._heard.items()
            if now - heard < self.failure_timeout and node not in self.differing
        }

    def receive(self, message: Deliver, now: float) -> tuple[int, Report] | None:
        """Record and return a message's kind and report. Return None for a message to ignore."""
        if message.nodeid == self._node or (message.nodeid, message.pid) in self._refused:
            return None
        if len(message.data) < HEADER.size or not message.data.startswith(MAGIC):
            self.warn(message, "it is not a replica")
            return None
        _, checksum, kind, *fields = HEADER.unpack_from(message.data)
        if checksum != self._checksum or message.nodeid not in self.replicas:
            self.warn(message, f"its list of replicas differs from {sorted(self.replicas)}")
            return None
        report = Report(*fields)
        if now - self._received_at >= self.failure_timeout / 2:
            self.excuse_silence(now)
        self.reports[message.nodeid], self._received_at = report, now
        self._heard[message.nodeid], self.reported_at[message.nodeid] = (message.pid, now), now
        return kind, report

    def refuse(self, message: Deliver, reason: str) -> None:
        """Ignore a replica for as long as it is in the group, because of its protocol version."""
        self._refused.add((message.nodeid, message.pid))
        self.forget(message.nodeid)
        logger.error("refusing the replica in process %d on node %d, whose library is %s", message.pid, message.nodeid, reason)

    def warn(self, message: Deliver, reason: str) -> None:
        """Warn about an ignored message, at most once per group member."""
        if (sender := (message.nodeid, message.pid)) not in self._warned:
            self._warned.add(sender)
            logger.warning("ignoring a message from process %d on node %d: %s", message.pid, message.nodeid, reason)

    def post(self, kind: int, report: Report, *body: bytes | memoryview) -> None:
        if self._outbox_bytes < OUTBOX_LIMIT:
            self.outbox.append(b"".join([HEADER.pack(MAGIC, self._checksum, kind, *report), *body]))
            self._outbox_bytes += len(self.outbox[-1])

    def flush(self, send: SendMany) -> None:
        """Send queued messages until ``send`` raises TryAgain."""
        while self.outbox:
            try:
                sent = send(self.outbox)
            except TryAgain:
                return
            for _ in range(sent):
                self._outbox_bytes -= len(self.outbox.popleft())

    def clear_outbox(self) -> None:
        self.outbox.clear()
        self._outbox_bytes = 0
