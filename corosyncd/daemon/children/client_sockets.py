"""The executive's copies of the client sockets, which ensure that a process loses all its connections together.

Clients of Corosync rely on that: sbd reconnects to cmap only when cpg fails, and otherwise spins on the dead descriptor. While
the executive holds a copy, an engine's death does not close the socket, so no client sees one connection fail before the others.
"""

from __future__ import annotations

import array
import asyncio
import fcntl
import os
import resource
import select
import socket
import struct
from contextlib import suppress
from typing import Final, NamedTuple

from coroipc.server.connection import orphan
from corosyncd.log.api import Logger

RESERVED_DESCRIPTORS: Final = 1024
"""Copies are moved to descriptors from this number up, so that clients cannot use up those that the executive needs itself."""
_PIDS_LOGGED: Final = 20
_NAME_LIMIT: Final = 256
_CREDENTIALS: Final = struct.Struct("=iII")


class _Copy(NamedTuple):
    engine: str
    pid: int
    socket: socket.socket


def register(channel: socket.socket, engine: str, client: socket.socket) -> None:
    """Pass a copy of a new client's socket from an engine to the executive. Raises OSError."""
    rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [client.fileno()]))
    channel.sendmsg([engine.encode()], [rights], socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL)


class ClientSockets:
    """Holds a copy of each client socket until either side shuts it down. Engines pass ``channel`` to ``register``."""

    def __init__(self, loop: asyncio.AbstractEventLoop, log: Logger) -> None:
        """Raise this process's soft descriptor limit to the hard limit. The fork server and its children keep theirs."""
        self._loop = loop
        self._log = log
        self._inbox, self.channel = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._inbox.setblocking(False)
        self._copies: dict[int, _Copy] = {}
        self._poll = select.epoll()
        self._poll.register(self._inbox, select.EPOLLIN)
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        with suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
        self._lowest = min(RESERVED_DESCRIPTORS, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2)
        loop.add_reader(self._poll.fileno(), self._update)

    def engine_died(self, engine: str) -> None:
        """Shut down the dead engine's connections, and all other connections of the same client processes."""
        while self._update():
            pass
        # Skip pid 0, which stands for every process outside the daemon's pid namespace.
        pids = {copy.pid for copy in self._copies.values() if copy.engine == engine and copy.pid}
        ending = [copy for copy in self._copies.values() if copy.engine == engine or copy.pid in pids]
        # A woken client may preempt this loop, so first close the connection that it is most likely to react to.
        ending.sort(key=lambda copy: (copy.engine != "cpg", copy.engine == engine))
        for copy in ending:
            with suppress(OSError):
                orphan(copy.socket)
        for copy in ending:
            self._release(copy)
        if others := sorted({copy.pid for copy in ending if copy.engine != engine}):
            self._log.notice(
                "clients_disconnected", engine=engine, count=len(others), pids=" ".join(map(str, others[:_PIDS_LOGGED]))
            )

    def close(self) -> None:
        """Release every copy, so that each connection closes when its engine exits."""
        self._loop.remove_reader(self._poll.fileno())
        for copy in list(self._copies.values()):
            self._release(copy)
        self._poll.close()
        self._inbox.close()
        self.channel.close()

    def _update(self) -> bool:
        """Receive at most one client socket, and release the sockets of closed connections. Return whether any work was done."""
        events = self._poll.poll(0)
        for descriptor, _ in events:
            if descriptor == self._inbox.fileno():
                self._receive()
            else:
                self._release(self._copies[descriptor])
        return bool(events)

    def _receive(self) -> None:
        name, descriptors, _flags, _sender = socket.recv_fds(self._inbox, _NAME_LIMIT, 1)
        for descriptor in descriptors:
            try:
                client = socket.socket(fileno=fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, self._lowest))
                pid = _CREDENTIALS.unpack(client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))[0]
                self._poll.register(client, select.EPOLLRDHUP)
                self._copies[client.fileno()] = _Copy(name.decode(errors="replace"), pid, client)
            except OSError as error:
                self._log.throttled(self._loop.time()).warning("client_not_tracked", reason=error.strerror)
            finally:
                os.close(descriptor)

    def _release(self, copy: _Copy) -> None:
        del self._copies[copy.socket.fileno()]
        self._poll.unregister(copy.socket)
        copy.socket.close()
