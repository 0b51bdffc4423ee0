"""Buffers a simulated node's incoming datagrams while it is busy, paused or not yet listening."""

from __future__ import annotations

from collections import deque
from typing import Final

from corosyncsim.network import FRAME_TYPE_OFFSET
from corosyncsim.record import wiretap

RECEIVE_BUFFER_BYTES: Final = 1 << 20
"""Datagrams that exceed this limit are dropped, as the kernel would drop them."""
Datagram = tuple[bytes, int, int, int]
"""A datagram or train, its segment size, its sender (the listed node id, or the host with knet), and its link."""


class SocketBuffer:
    """A receive queue that returns tokens after all other datagrams, in the order that the daemon reads them."""

    def __init__(self) -> None:
        self._others: deque[Datagram] = deque()
        self._tokens: deque[Datagram] = deque()
        self._bytes = 0
        self.waiting = 0
        """The number of queued datagrams."""

    def add(self, datagram: Datagram, *, with_knet: bool) -> bool:
        """Queue a datagram, or return False if the buffer is full. Tokens inside knet packets cannot be recognised."""
        buffer = datagram[0]
        size = len(buffer)
        if self._bytes + size > RECEIVE_BUFFER_BYTES:
            return False
        self._bytes += size
        self.waiting += 1
        is_token = not with_knet and size > FRAME_TYPE_OFFSET and buffer[FRAME_TYPE_OFFSET] in (wiretap.TOKEN, wiretap.COMMIT)
        (self._tokens if is_token else self._others).append(datagram)
        return True

    def take(self) -> Datagram:
        """Remove and return the next datagram."""
        datagram = (self._others or self._tokens).popleft()
        self._bytes -= len(datagram[0])
        self.waiting -= 1
        return datagram

    def clear(self) -> None:
        """Discard all queued datagrams."""
        self._others.clear()
        self._tokens.clear()
        self._bytes = self.waiting = 0
