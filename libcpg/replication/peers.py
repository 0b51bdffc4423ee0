"""What a replica knows about the others, and its queue of messages to them."""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Collection
from typing import Final
from zlib import crc32

from coroipc.errors import TryAgain
from libcpg.messages import ConfigurationChange, Deliver
from libcpg.replication.log import logger
from libcpg.replication.wire import HEADER, MAGIC, Report

OUTBOX_LIMIT: Final = 16 << 20
"""Bytes waiting for the daemon. Further messages are dropped, and the protocol retransmits."""


class Peers:
    """The latest report of each replica in the group. CPG reports exits and partitions; silence reveals a stopped process."""

    def __init__(self, address: tuple[int, int], replicas: Collection[int], failure_timeout: float) -> None:
        self.reports: dict[int, Report] = {}
        self.outbox: deque[bytes] = deque()
        self._node, self._pid = address
        self._replicas = frozenset(replicas)
        self._checksum = crc32(struct.pack(f"<{len(self._replicas)}I", *sorted(self._replicas)))
        self._failure_timeout = failure_timeout
        self._outbox_bytes = 0
        self._heard: dict[int, tuple[int, float]] = {}
        """The pid behind each report, and when it arrived."""
        self._members: set[tuple[int, int]] = set()
        self._predecessors: set[tuple[int, int]] = set()
        self._warned: set[tuple[int, int]] = set()

    @property
    def joined(self) -> bool:
        """Whether this process is in the group, and is the longest-standing member on its node."""
        return (self._node, self._pid) in self._members and not self._predecessors

    def change_members(self, change: ConfigurationChange) -> None:
        members = {(member.nodeid, member.pid) for member in change.members}
        if not self._members:
            self._predecessors = {(node, pid) for node, pid in members if node == self._node and pid != self._pid}
            for _, pid in self._predecessors:
                logger.warning("waiting for process %d on this node to leave the group", pid)
        self._members = members
        self._predecessors &= members
        self._warned &= members
        for node, (pid, _) in list(self._heard.items()):
            if (node, pid) not in members:
                del self._heard[node], self.reports[node]

    def excuse_silence(self, now: float) -> None:
        """Restart the failure timers, since nobody could send while the ring re-formed."""
        for node, (pid, heard) in self._heard.items():
            self._heard[node] = pid, max(heard, now - self._failure_timeout / 2)

    def disconnect(self) -> None:
        self._members = set()
        self._heard.clear()
        self.reports.clear()
        self.clear_outbox()

    def alive(self, now: float) -> dict[int, Report]:
        return {node: self.reports[node] for node, (_, heard) in self._heard.items() if now - heard < self._failure_timeout}

    def receive(self, message: Deliver, now: float) -> tuple[int, Report] | None:
        """Record and return a message's kind and report. Return None for a message to ignore."""
        if message.nodeid == self._node:
            return None
        if len(message.data) < HEADER.size or not message.data.startswith(MAGIC):
            self.warn(message, "it is not a replica of this protocol version")
            return None
        _, checksum, kind, *fields = HEADER.unpack_from(message.data)
        if checksum != self._checksum or message.nodeid not in self._replicas:
            self.warn(message, f"its list of replicas differs from {sorted(self._replicas)}")
            return None
        report = self.reports[message.nodeid] = Report(*fields)
        self._heard[message.nodeid] = message.pid, now
        return kind, report

    def warn(self, message: Deliver, reason: str) -> None:
        """Log once per group member."""
        if (sender := (message.nodeid, message.pid)) not in self._warned:
            self._warned.add(sender)
            logger.warning("ignoring a message from process %d on node %d: %s", message.pid, message.nodeid, reason)

    def post(self, kind: int, report: Report, *body: bytes | memoryview) -> None:
        if self._outbox_bytes < OUTBOX_LIMIT:
            self.outbox.append(b"".join([HEADER.pack(MAGIC, self._checksum, kind, *report), *body]))
            self._outbox_bytes += len(self.outbox[-1])

    def flush(self, send: Callable[[bytes], object]) -> None:
        """Send queued messages until ``send`` raises TryAgain."""
        while self.outbox:
            try:
                send(self.outbox[0])
            except TryAgain:
                return
            self._outbox_bytes -= len(self.outbox.popleft())

    def clear_outbox(self) -> None:
        self.outbox.clear()
        self._outbox_bytes = 0
