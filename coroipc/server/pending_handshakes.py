"""Sockets that were accepted and have not yet sent their whole connection request.

Source: docs/protocol/ipc.md §1.2, §1.3 and §1.5.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from dataclasses import dataclass, field

from coroipc.handshake import CREDENTIALS, CREDENTIALS_SPACE, REQUEST
from coroipc.messages import AUTHENTICATE
from coroipc.server.client_ring import ClientProcess

HALF_OPEN_LIMIT = 128
"""Maximum half-open connections per server. Beyond it, the oldest is closed.

As in libqb, there is no time limit: on an overloaded host, a client can take long to send its request.
"""

Complete = Callable[[socket.socket, ClientProcess, int], None]


class PendingHandshakes:
    """The half-open connections of a server."""

    def __init__(self, loop: asyncio.AbstractEventLoop, complete: Complete) -> None:
        """``complete`` is called with the socket, the client and the requested message size, and takes over the socket."""
        self._loop = loop
        self._complete = complete
        self._sockets: dict[socket.socket, _Request] = {}

    def __len__(self) -> int:
        """Return the number of half-open connections."""
        return len(self._sockets)

    def add(self, connection: socket.socket) -> None:
        """Start the handshake on an accepted, non-blocking socket."""
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        if len(self._sockets) >= HALF_OPEN_LIMIT:
            self._discard(next(iter(self._sockets)))
        self._sockets[connection] = _Request()
        self._loop.add_reader(connection.fileno(), self._readable, connection)
        # A C client has usually sent its request by the time its connection is accepted.
        self._readable(connection)

    def close(self) -> None:
        """Close all half-open connections."""
        for connection in list(self._sockets):
            self._discard(connection)

    def _readable(self, connection: socket.socket) -> None:
        request = self._sockets[connection]
        try:
            data, ancillary, _, _ = connection.recvmsg(REQUEST.size - len(request.received), CREDENTIALS_SPACE)
        except BlockingIOError:
            return
        except OSError:
            self._discard(connection)
            return
        for level, kind, content in ancillary:
            if level == socket.SOL_SOCKET and kind == socket.SCM_CREDENTIALS and len(content) >= CREDENTIALS.size:
                client = ClientProcess(*CREDENTIALS.unpack_from(content))
                if request.client not in (None, client):
                    self._discard(connection)
                    return
                request.client = client
        request.received += data
        if not data:
            self._discard(connection)
        elif len(request.received) == REQUEST.size:
            self._finish(connection, request)

    def _finish(self, connection: socket.socket, request: _Request) -> None:
        identifier, size, max_message_size = REQUEST.unpack(request.received)
        if identifier != AUTHENTICATE or size != REQUEST.size or request.client is None:
            self._discard(connection)
            return
        self._forget(connection)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 0)
        self._complete(connection, request.client, max_message_size)

    def _forget(self, connection: socket.socket) -> None:
        del self._sockets[connection]
        self._loop.remove_reader(connection.fileno())

    def _discard(self, connection: socket.socket) -> None:
        self._forget(connection)
        connection.close()


@dataclass(slots=True)
class _Request:
    received: bytearray = field(default_factory=bytearray)
    client: ClientProcess | None = None
