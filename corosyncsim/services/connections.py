"""One engine's client connections on virtual time, replacing the daemon's IPC server.

Requests that cannot be served yet are queued in order, and nothing more is read from their client. The events of one turn become
visible together. Source: docs/protocol/ipc.md §4.6 to §4.9, docs/internals/architecture.md "Limits".
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from coroipc.errors import LibraryError, TryAgain
from corosyncd.engines.clients import Clients
from corosyncd.engines.engine import Client
from corosyncd.engines.host import EngineHost

BATCH: Final = 64
"""Maximum requests read from one client per turn."""
REQUEST_RING_BYTES: Final = 1_048_576 + 4096
"""Maximum bytes of unread requests. Above this limit, the client gets TryAgain."""


class Peer(Protocol):
    """The client end of a connection."""

    pid: int

    def connected(self, connection: IpcConnection) -> None:
        """Handle the engine's acceptance of the connection."""

    def refused(self) -> None:
        """Handle a refusal by an engine that is not accepting clients yet."""

    def receive(self, kind: str, message: bytes) -> None:
        """Receive a message whose ``kind`` is "response" or "event"."""

    def lost(self, reason: str) -> None:
        """Handle a disconnection by the engine."""


class IpcConnection:
    """The state that a client and an engine share, in place of a real connection's shared memory."""

    def __init__(self, client: Client, peer: Peer, wake: Callable[[], None]) -> None:
        """``wake`` schedules the engine to read requests."""
        self.client = client
        self.peer = peer
        self.closed = False
        self.left = False
        """Whether the client has disconnected. Its queued requests are still served."""
        self.unread: deque[bytes] = deque()
        self._unread_bytes = 0
        self.waiting: deque[bytes] = deque()
        self.events: list[bytes] = []
        # As in the daemon, admission flow control starts off for a new connection, so requests that need no ring are served
        # immediately.
        self.admission_flow = 0
        self.engine_flow = 0
        self._wake = wake

    # Called by the client.

    def put(self, request: bytes, flow_limit: int) -> None:
        """Queue a request. Raises LibraryError or TryAgain."""
        if self.closed:
            raise LibraryError("the engine has gone")
        if 0 < max(self.admission_flow, self.engine_flow) <= flow_limit or self._unread_bytes > REQUEST_RING_BYTES:
            raise TryAgain("flow control")
        self.unread.append(request)
        self._unread_bytes += len(request)
        self._wake()

    def leave(self) -> None:
        """Close the connection from the client side."""
        if not (self.left or self.closed):
            self.left = True
            self._wake()

    # Used by the engine.

    def read_batch(self) -> None:
        """Move the oldest unread requests to ``waiting``."""
        for _ in range(min(BATCH, len(self.unread))):
            self._unread_bytes -= len(self.unread[0])
            self.waiting.append(self.unread.popleft())

    @property
    def held(self) -> bool:
        """Whether reading is suspended by flow control or by waiting requests."""
        return bool(self.waiting or self.admission_flow or self.engine_flow == 1)


class Connections(Clients):
    """Implements ``Clients`` for one engine's host. ``backlog`` outlives the engine, as the listening socket does."""

    def __init__(
        self,
        backlog: deque[Peer],
        identifier_base: int,
        wake: Callable[[], None],
        replied: Callable[[], None],
        *,
        serves_later: bool,
    ) -> None:
        """``identifier_base`` must be unique among engine processes. See SpawnEngine for ``serves_later``."""
        self.open: dict[int, IpcConnection] = {}
        self.host: EngineHost
        self._backlog = backlog
        self._identifier = identifier_base
        self._wake = wake
        self._replied = replied
        self.accepting = False
        self._started = not serves_later
        self._with_events: list[IpcConnection] = []
        self._resuming = False
        self._closed_all: list[Client] | None = None

    # Called by the engine's process in each turn.

    def serve(self) -> bool:
        """Accept new connections and serve a batch of requests from each client. Return whether more are ready."""
        self._accept()
        more = False
        for connection in list(self.open.values()):
            if self._resuming and connection.waiting and not connection.admission_flow:
                self._serve(connection)
            if connection.unread and not connection.held and not connection.closed:
                connection.read_batch()
                self._serve(connection)
            if connection.left and not connection.unread and not connection.waiting:
                self.disconnect(connection.client, "the client has gone")
            elif connection.unread and not connection.held:
                more = True
        self._resuming = False
        self._end_closed()
        return more

    def flush(self) -> None:
        """Make the queued events visible to their clients."""
        for connection in self._with_events:
            self._write_events(connection)
        self._with_events.clear()

    def die(self, reason: str) -> None:
        """Disconnect every client, because the engine's process has exited."""
        for connection in self.open.values():
            connection.closed = True
            connection.peer.lost(reason)
        self.open.clear()

    def _accept(self) -> None:
        while self._started and self._closed_all is None and self._backlog and self.host.may_answer():
            peer = self._backlog.popleft()
            if not self.accepting:
                peer.refused()
                continue
            self._identifier += 1
            client = Client(self._identifier, peer.pid, 0, 0)
            connection = IpcConnection(client, peer, self._wake)
            self.open[client.identifier] = connection
            self.host.connected(client)
            peer.connected(connection)

    def _serve(self, connection: IpcConnection) -> None:
        waiting = connection.waiting
        for _ in range(0 if connection.closed else self.host.serve_many(connection.client, list(waiting))):
            waiting.popleft()
        while waiting and not connection.closed:
            if not self.host.serve(connection.client, waiting[0]):
                return
            waiting.popleft()

    def _end_closed(self) -> None:
        for identifier, connection in list(self.open.items()):
            if connection.closed:
                del self.open[identifier]
                self.host.gone(connection.client)

    def _write_events(self, connection: IpcConnection) -> None:
        events, connection.events = connection.events, []
        for event in events:
            connection.peer.receive("event", event)

    # Called by the engine's host: see corosyncd.engines.clients.

    def respond(self, client: Client, response: bytes) -> None:
        """Send a response, after flushing the events queued before it."""
        connection = self.open.get(client.identifier)
        if connection is not None and not connection.closed:
            self._write_events(connection)
            self._replied()
            connection.peer.receive("response", response)

    def notify(self, client: Client, event: bytes) -> None:
        """Queue an event. It becomes visible to the client at the next ``flush``."""
        connection = self.open.get(client.identifier)
        if connection is not None and not connection.closed:
            if not connection.events:
                self._with_events.append(connection)
            connection.events.append(event)

    def disconnect(self, client: Client, reason: str) -> None:
        """Close a connection. The engine is notified at the end of the next ``serve``."""
        connection = self.open.get(client.identifier)
        if connection is not None and not connection.closed:
            connection.closed = True
            connection.events.clear()
            connection.waiting.clear()
            connection.peer.lost(reason)
            self._wake()

    def set_flow_control(self, client: Client, value: int) -> None:
        """Set the flow control value that the engine requests for one client."""
        connection = self.open.get(client.identifier)
        if connection is not None:
            connection.engine_flow = value
            self.resume()

    def set_admission(self, flow: int) -> None:
        """Set admission flow control on all connections, and retry waiting requests if it is lifted."""
        for connection in self.open.values():
            connection.admission_flow = flow
        if not flow:
            self.resume()

    def resume(self) -> None:
        """Retry waiting requests and connections."""
        self._resuming = True
        self._wake()

    def accept(self, accepting: bool) -> None:
        """Start or stop accepting connections. Refused clients try again later."""
        self.accepting = accepting
        self._started = self._started or accepting
        self._wake()

    def close_all(self) -> list[Client]:
        """Close all connections at shutdown, and return their clients."""
        self._closed_all = [connection.client for connection in self.open.values() if not connection.closed]
        self.die("the service ends")
        return self._closed_all
