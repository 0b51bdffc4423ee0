"""An asyncio IPC server for one service, which accepts, authorises and tracks its connections.

Source: docs/protocol/ipc.md §1.2 to §1.6 and §6.
"""

from __future__ import annotations

import asyncio
import errno
import itertools
import os
import socket
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

from coroipc.handshake import SMALL_MESSAGES, connection_response
from coroipc.server.backlog import Backlog
from coroipc.server.client_ring import ClientProcess, MemoryNote
from coroipc.server.connection import Connection, Handler
from coroipc.server.files import DEFAULT_DIRECTORY, ConnectionFiles, is_spare
from coroipc.server.linger import Linger
from coroipc.server.listener import close_listener
from coroipc.server.pending_handshakes import PendingHandshakes

MAX_MESSAGE_SIZE_LIMIT = 1 << 20
"""The largest max_msg_size granted, which is what Corosync's libraries request.

Each client gets three rings of this size. Larger rings would use more of /dev/shm, and allocating them would delay other clients.
"""

READ_ONLY_CONNECTION_LIMIT = 32
"""Maximum read-only connections across all users."""

READ_ONLY_MESSAGE_SIZE_LIMIT = SMALL_MESSAGES
"""Largest max_msg_size of a read-only connection."""

_ACCEPT_PAUSE = 0.1


class Server:
    """The IPC server of one service. ``connections`` is keyed by identifier, and ``closed_count`` counts closed ones."""

    def __init__(
        self,
        service: str,
        listening_socket: socket.socket,
        loop: asyncio.AbstractEventLoop,
        handler: Handler,
        *,
        overflow_limit: int,
        user_connection_limit: int,
        note: MemoryNote | None = None,
        may_accept: Callable[[], bool] = lambda: True,
        is_read_only: Callable[[ClientProcess, socket.socket], bool] = lambda _client, _socket: False,
        on_accept: Callable[[socket.socket], None] = lambda _client: None,
        on_accept_error: Callable[[str], None] = lambda _reason: None,
        directory: str = DEFAULT_DIRECTORY,
    ) -> None:
        """``overflow_limit`` is the bytes of events queued per client, and ``user_connection_limit`` does not apply to root.

        ``note`` records whose memory is being accessed, and ``directory`` is where the rings are created.

        Nothing is accepted before ``start``. After ``may_accept`` returns False, clients queue on the socket until ``resume``.
        ``is_read_only`` admits a client without ``Handler.authorize``, under tighter limits; the handler restricts its requests.
        ``on_accept`` is called with each accepted socket before the reply, and ``on_accept_error`` if accept(2) fails.
        """
        self.service = service
        self.handler = handler
        self.loop = loop
        self.backlog = Backlog(loop, overflow_limit)
        self.linger = Linger(loop)
        self.connections: dict[int, Connection] = {}
        self.closed_count = 0
        self._listening = listening_socket
        self._note = note or MemoryNote()
        self._may_accept = may_accept
        self._is_read_only = is_read_only
        self._on_accept = on_accept
        self._on_accept_error = on_accept_error
        self._suspended = False
        self._directory = directory
        self._user_connection_limit = user_connection_limit
        self._identifiers = itertools.count(1)
        self._departed: list[tuple[Connection, str]] = []
        self._pending_handshakes = PendingHandshakes(loop, self._complete)
        self._accept_pause: asyncio.TimerHandle | None = None
        self._closed = False

    def start(self) -> None:
        """Start accepting clients."""
        self._accept_pause = None
        self.loop.add_reader(self._listening.fileno(), self._accept)

    def resume(self) -> None:
        """Accept the clients that ``may_accept`` has held back."""
        if self._suspended and not self._closed:
            self._suspended = False
            self.start()

    def close(self, reason: str = "the service is shutting down", *, hang_up: bool = True) -> None:
        """Close every connection with ``Connection.close``, notify the handler, and close the listening socket. Idempotent."""
        if self._closed:
            return
        self._closed = True
        if self._accept_pause is not None:
            self._accept_pause.cancel()
        self.loop.remove_reader(self._listening.fileno())
        self._pending_handshakes.close()
        for connection in list(self.connections.values()):
            connection.close(reason, hang_up=hang_up)
        self.backlog.close()
        self._report_departed()
        close_listener(self._listening)

    def departed(self, connection: Connection, reason: str) -> None:
        """Schedule ``Handler.gone`` for a later loop iteration, so that the handler is never re-entered."""
        if not self._departed:
            self.loop.call_soon(self._report_departed)
        self._departed.append((connection, reason))

    def _report_departed(self) -> None:
        departed, self._departed = self._departed, []
        for connection, reason in departed:
            if self.connections.pop(connection.identifier, None) is not None:
                self.closed_count += 1
                self.handler.gone(connection, reason)

    def _accept(self) -> None:
        """Accept a single client, so that existing clients are served before the next one's rings are allocated."""
        if not self._may_accept():
            self._suspended = True
            self.loop.remove_reader(self._listening.fileno())
            return
        try:
            connection, _ = self._listening.accept()
        except (BlockingIOError, ConnectionAbortedError):
            return
        except OSError as error:
            self._on_accept_error(self._reason(error))
            # Out of descriptors or memory. The socket stays readable, so retrying immediately would spin.
            self.loop.remove_reader(self._listening.fileno())
            self._accept_pause = self.loop.call_later(_ACCEPT_PAUSE, self.start)
            return
        connection.setblocking(False)
        self._pending_handshakes.add(connection)

    def _complete(self, connection: socket.socket, client: ClientProcess, max_message_size: int) -> None:
        """Accept or refuse a complete connection request."""
        read_only = self._is_read_only(client, connection)
        refusal = 0 if read_only else self.handler.authorize(*client)
        if refusal:
            _answer(connection, connection_response(refusal))
            connection.close()
            return
        max_message_size = min(max_message_size, READ_ONLY_MESSAGE_SIZE_LIMIT if read_only else MAX_MESSAGE_SIZE_LIMIT)
        try:
            self._check_limits(connection, client, read_only)
            files = ConnectionFiles(self.service, client, max_message_size, self._note, self._directory)
        except OSError as error:
            _answer(connection, connection_response(-(error.errno or errno.EIO)))
            connection.close()
            self.handler.not_connected(client, self._reason(error))
            return
        identifier = next(self._identifiers)
        accepted = Connection(self, connection, files, identifier, client, max_message_size, read_only)
        self._on_accept(connection)
        if not _answer(connection, connection_response(0, max_message_size, identifier, files.prefixes)):
            files.remove()
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)  # ``on_accept`` may have kept a duplicate of the socket.
            connection.close()
            return
        self.connections[identifier] = accepted
        accepted.start()
        self.handler.connected(accepted)

    def _check_limits(self, connection: socket.socket, client: ClientProcess, read_only: bool) -> None:
        """Raise OSError if this server has no room for another connection of the client."""
        if is_spare(connection.fileno()):
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        readers = (other.read_only and not other.closed for other in self.connections.values())
        if read_only and sum(readers) >= READ_ONLY_CONNECTION_LIMIT:
            # Use EAGAIN, because the client libraries would report EMFILE as if the daemon were down.
            raise OSError(errno.EAGAIN, f"the limit of {READ_ONLY_CONNECTION_LIMIT} read-only connections is reached")
        same_user = (other.uid == client.uid and not other.closed for other in self.connections.values())
        if client.uid and sum(same_user) >= self._user_connection_limit:
            raise OSError(
                errno.EMFILE,
                f"the user has reached the limit of {self._user_connection_limit} connections (system.user_connection_limit)",
            )

    def _reason(self, error: OSError) -> str:
        """Describe an error; if descriptors have run out, name the process that holds the most connections."""
        reason = error.strerror or str(error)
        if error.errno not in (errno.EMFILE, errno.ENFILE):
            return reason
        holders = Counter((each.pid, each.procname) for each in self.connections.values() if not each.closed)
        if not holders:
            return reason
        (pid, command), count = holders.most_common(1)[0]
        return f"{reason}, and process {pid} ({command}) holds {count} of the {holders.total()} connections to {self.service}"


def _answer(connection: socket.socket, response: bytes) -> bool:
    """Send a connection response in one write, as C clients require. It always fits in the empty socket buffer."""
    try:
        return connection.send(response, socket.MSG_NOSIGNAL) == len(response)
    except OSError:
        return False
