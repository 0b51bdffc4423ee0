"""Copies of the engines' client sockets. While a copy is open, a client does not notice that its engine has exited."""

from __future__ import annotations

import array
import fcntl
import os
import resource
import select
import socket
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

RESERVED_DESCRIPTORS: Final = 1024
"""Copies are moved to descriptors from this number up, so that clients cannot use up those that the process needs itself."""
_NAME_LIMIT: Final = 256
_CREDENTIALS: Final = struct.Struct("=iII")


class Copy(NamedTuple):
    """A client's socket, with the name of the engine that serves it and the client's pid."""

    engine: str
    pid: int
    socket: socket.socket


def register(channel: socket.socket, engine: str, client: socket.socket) -> None:
    """Pass a copy of a client's socket to the ``SocketCopies`` at the other end of ``channel``. Raises OSError."""
    rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [client.fileno()]))
    channel.sendmsg([engine.encode()], [rights], socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL)


class SocketCopies:
    """Holds each socket sent to ``inbox`` until either side shuts it down. Call ``update`` when ``fileno`` is readable."""

    def __init__(
        self,
        inbox: socket.socket,
        received: Callable[[Copy], None] = lambda _copy: None,
        failed: Callable[[OSError], None] = lambda _error: None,
    ) -> None:
        """``failed`` is called if a copy cannot be kept, or if ``received`` raises OSError."""
        self._inbox = inbox
        self._received = received
        self._failed = failed
        self._copies: dict[int, Copy] = {}
        self._lowest = min(RESERVED_DESCRIPTORS, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2)
        self._poll = select.epoll()
        self._poll.register(inbox, select.EPOLLIN)
        inbox.setblocking(False)

    def fileno(self) -> int:
        """The descriptor to poll."""
        return self._poll.fileno()

    def update(self) -> bool:
        """Receive at most one client socket, and release the sockets of closed connections. Return whether any work was done."""
        events = self._poll.poll(0)
        for descriptor, event in events:
            if descriptor != self._inbox.fileno():
                self.release(self._copies[descriptor])
            elif not self._receive() and event & select.EPOLLHUP:
                self._poll.unregister(descriptor)
        return bool(events)

    def current(self) -> list[Copy]:
        """Return the copies of all open connections, including those that were still in the inbox."""
        while self.update():
            pass
        return list(self._copies.values())

    def release(self, copy: Copy) -> None:
        """Close one copy."""
        del self._copies[copy.socket.fileno()]
        self._poll.unregister(copy.socket)
        copy.socket.close()

    def hang_up(self) -> None:
        """End every connection, so that no client can see one as closed and still send on another.

        libqb would wait 2 s for the reply to such a request. The first pass makes requests fail, but wakes no client.
        Kill the engines first, because it would wake them, and they would hang up themselves.
        """
        # A woken client may preempt this loop, and sbd spins in real time on a closed cmap connection until cpg closes too.
        copies = sorted(self.current(), key=lambda copy: copy.engine != "cpg")
        for how in (socket.SHUT_RD, socket.SHUT_RDWR):
            for copy in copies:
                with suppress(OSError):
                    copy.socket.shutdown(how)

    def close(self) -> None:
        """Close this process's descriptors. In a forked child, this does not affect the parent."""
        for copy in self._copies.values():
            copy.socket.close()
        self._copies.clear()
        self._poll.close()
        self._inbox.close()

    def _receive(self) -> bool:
        name, descriptors, _flags, _sender = socket.recv_fds(self._inbox, _NAME_LIMIT, 1)
        for descriptor in descriptors:
            try:
                client = socket.socket(fileno=fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, self._lowest))
                pid = _CREDENTIALS.unpack(client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))[0]
                self._poll.register(client, select.EPOLLRDHUP)
                copy = self._copies[client.fileno()] = Copy(name.decode(errors="replace"), pid, client)
                self._received(copy)
            except OSError as error:
                self._failed(error)
            finally:
                os.close(descriptor)
        return bool(name)
