"""What a simulated node's sockets hold while it is busy, paused or not yet listening."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

from corosyncsim.network import FRAME_TYPE_OFFSET
from corosyncsim.record import wiretap

RECEIVE_BUFFER_BYTES: Final = 1 << 20
"""More is dropped, as by a kernel."""


class Datagram(NamedTuple):
    """A datagram, or a train of equal ones, as it was read."""

    buffer: bytes
    segment_size: int
    source: int
    """The sender by the node list; with knet, the host."""
    link: int


class SocketBuffer:
    """Tokens are read behind everything else, as the daemon reads them."""

    def __init__(self) -> None:
        self._others: deque[Datagram] = deque()
        self._tokens: deque[Datagram] = deque()
        self._bytes = 0

    def __len__(self) -> int:
        """How many datagrams wait."""
        return len(self._others) + len(self._tokens)

    def add(self, datagram: Datagram, *, with_knet: bool) -> bool:
        """Keep one; False when there is no room. Packets of knet do not show what they carry."""
        size = len(datagram.buffer)
        if self._bytes + size > RECEIVE_BUFFER_BYTES:
            return False
        self._bytes += size
        is_token = (
            not with_knet and size > FRAME_TYPE_OFFSET and datagram.buffer[FRAME_TYPE_OFFSET] in (wiretap.TOKEN, wiretap.COMMIT)
        )
        (self._tokens if is_token else self._others).append(datagram)
        return True

    def take(self) -> Datagram:
        """The next one."""
        datagram = (self._others or self._tokens).popleft()
        self._bytes -= len(datagram.buffer)
        return datagram

    def clear(self) -> None:
        """The process has ended, and its sockets with it."""
        self._others.clear()
        self._tokens.clear()
        self._bytes = 0
