"""Count the cycles of a node's 16-bit knet sequence number by sampling its packets, which works for upstream nodes too."""

from __future__ import annotations

import contextlib
import os
import socket
import time
from typing import Final

from corosyncd.knet.crypto import Crypto
from corosyncd.knet.packets import DATA, PacketType
from corosynclab import Node

CYCLE: Final = 0xFFFF
"""Sequence numbers in one cycle; 0 is skipped."""
SAMPLE_SECONDS: Final = 0.25
SAMPLE_PACKETS: Final = 512
"""More than the socket's buffer holds."""
_ETH_P_ALL: Final = 3
_IP_AND_UDP_HEADERS: Final = 28


class CycleCounter:
    """A lower bound on one node's sequence number cycles. A restart of the daemon discards the incomplete cycle."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._crypto = Crypto("aes256", "sha256", node.key_file.read_bytes(), os.urandom)
        with node.network():
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.htons(_ETH_P_ALL))
        self._daemon = node.process
        self._last: int | None = None
        self._messages = 0
        self._due = 0.0

    @property
    def cycles(self) -> float:
        """Completed cycles, plus the fraction of the current one."""
        return self._messages / CYCLE

    def sample(self) -> None:
        """Update the count if a sample is due."""
        if time.monotonic() < self._due:
            return
        self._due = time.monotonic() + SAMPLE_SECONDS
        sequence = self._latest_sequence()
        if self._node.process is not self._daemon:
            self._daemon, self._last = self._node.process, None
            self._messages -= self._messages % CYCLE
        elif sequence is not None:
            advance = 0 if self._last is None else (sequence - self._last) % CYCLE
            if advance < CYCLE // 2:  # Anything larger could be a reordered packet.
                self._messages += advance
            self._last = sequence

    def _latest_sequence(self) -> int | None:
        sent = []
        with contextlib.suppress(BlockingIOError):
            for _ in range(SAMPLE_PACKETS):
                captured, (_interface, _protocol, direction, *_) = self._socket.recvfrom(2048)
                if direction == socket.PACKET_OUTGOING:
                    sent.append(captured[_IP_AND_UDP_HEADERS:])
        for datagram in reversed(sent):
            (packet,) = self._crypto.open([datagram])
            if packet is not None and packet[1] == PacketType.DATA:
                return int(DATA.unpack_from(packet)[3])
        return None

    def close(self) -> None:
        """Stop capturing."""
        self._socket.close()
