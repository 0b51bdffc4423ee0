"""The executive's copies of the client sockets, which ensure that a process loses all its connections together.

Clients of Corosync rely on that: sbd reconnects to cmap only when cpg fails, and otherwise spins on the dead descriptor. While
the executive holds a copy, an engine's death does not close the socket, so no client sees one connection fail before the others.
The fork server holds a second copy, in case the executive dies.
"""

from __future__ import annotations

import asyncio
import resource
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from coroipc.server.connection import orphan
from corosyncd.daemon.children.socket_copies import SocketCopies, register
from corosyncd.log.api import Logger

_PIDS_LOGGED: Final = 20


class ClientSockets:
    """Holds a copy of each client socket until either side shuts it down. Engines pass ``channel`` to ``register``."""

    def __init__(self, loop: asyncio.AbstractEventLoop, log: Logger, fork_server: socket.socket) -> None:
        """Raise this process's soft descriptor limit to the hard limit. The fork server and its children keep theirs.

        ``fork_server`` is ``ForkServer.socket_channel``.
        """
        self._loop = loop
        self._log = log
        inbox, self.channel = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        with suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
        self._copies = SocketCopies(inbox, lambda copy: register(fork_server, copy.engine, copy.socket), self._not_tracked)
        loop.add_reader(self._copies.fileno(), self._copies.update)

    def engine_died(self, engine: str) -> None:
        """Shut down the dead engine's connections, and all other connections of the same client processes."""
        copies = self._copies.current()
        # Skip pid 0, which stands for every process outside the daemon's pid namespace.
        pids = {copy.pid for copy in copies if copy.engine == engine and copy.pid}
        ending = [copy for copy in copies if copy.engine == engine or copy.pid in pids]
        # A woken client may preempt this loop, so first close the connection that it is most likely to react to.
        ending.sort(key=lambda copy: (copy.engine != "cpg", copy.engine == engine))
        for copy in ending:
            with suppress(OSError):
                orphan(copy.socket)
        for copy in ending:
            self._copies.release(copy)
        if others := sorted({copy.pid for copy in ending if copy.engine != engine}):
            self._log.notice(
                "clients_disconnected", engine=engine, count=len(others), pids=" ".join(map(str, others[:_PIDS_LOGGED]))
            )

    def close(self, kill: Callable[[str], None]) -> None:
        """Release every copy. If connections remain because the daemon has failed, ``kill`` their engines and end them."""
        self._loop.remove_reader(self._copies.fileno())
        for engine in {copy.engine for copy in self._copies.current()}:
            kill(engine)
        self._copies.hang_up()
        self._copies.close()
        self.channel.close()

    def _not_tracked(self, error: OSError) -> None:
        self._log.throttled(self._loop.time()).warning("client_not_tracked", reason=error.strerror)
