"""What a simulated node's sockets hold while it is busy, paused or not yet listening."""

from __future__ import annotations

from collections import deque
from typing import Final

from corosyncsim.network import FRAME_TYPE_OFFSET
from corosyncsim.record import wiretap

RECEIVE_BUFFER_BYTES: Final = 1 << 20
"""More is dropped, as by a kernel."""
Datagram = tuple[bytes, int, int, int]
"""A datagram or a train of them, its segment size, its sender by the node list (with knet, the host), and its link."""


class SocketBuffer:
    """Tokens are read behind everything else, as the daemon reads them."""

    def __init__(self) -> None:
        self._others: deque[Datagram] = deque()
        self._tokens: deque[Datagram] = deque()
        self._bytes = 0
        self.waiting = 0
        """The number of datagrams."""

    def add(self, datagram: Datagram, *, with_knet: bool) -> bool:
        """Keep one; False when there is no room. Packets of knet do not show what they carry."""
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
        """The next one."""
        datagram = (self._others or self._tokens).popleft()
        self._bytes -= len(datagram[0])
        self.waiting -= 1
        return datagram

    def clear(self) -> None:
        """The process has ended, and its sockets with it."""
        self._others.clear()
        self._tokens.clear()
        self._bytes = self.waiting = 0
