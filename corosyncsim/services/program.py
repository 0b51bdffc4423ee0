"""A client on virtual time, which runs the client library's steps over a simulated connection to one service.

A *script* is a generator of library steps (``coroipc.library``), so the sessions of libcpg, libquorum and libcmap work unchanged.
Each step's response or error is sent back into the generator. Events go to a handler, as if on a second thread.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from typing import Any, Final, NamedTuple, Protocol

from coroipc.errors import CorosyncError, LibraryError, TryAgain
from coroipc.library import Call, Sleep, Step
from corosyncsim.kernel import Kernel
from corosyncsim.record.journal import ClientJournal
from corosyncsim.record.process import Process
from corosyncsim.services.connections import IpcConnection, Peer
from libcpg.session import MCAST_FLOW_LIMIT, Session

CONNECT_AGAIN: Final = 0.1
"""Seconds between connection attempts while the daemon is down or not accepting clients."""


class Park(NamedTuple):
    """A step that suspends the script until the client is woken. Raises LibraryError if the connection breaks first."""


class OneWay(NamedTuple):
    """A step that sends a request without a response."""

    request: bytes
    flow_limit: int


Script = Generator[Step | OneWay | Park, bytes, None]


ReadEvent = Callable[[bytes], Any]
"""Decodes an event message, returning None for events that the client ignores."""


class Port(Protocol):
    """The host that a client runs on."""

    def backlog(self, node_id: int, service: str) -> tuple[Process, deque[Peer], Callable[[], None]] | None:
        """Return the node's incarnation, a service's listen backlog and a function that wakes its engine (None if down)."""


class Program:
    """A client with one connection. It exits when its script ends, ``die`` is called, or its host goes down."""

    def __init__(
        self,
        kernel: Kernel,
        port: Port,
        journal: ClientJournal,
        delay: Callable[[], float],
        node_id: int,
        read_event: ReadEvent,
        script: Script,
        on_event: Callable[[Any], None],
    ) -> None:
        """``delay`` returns a random scheduling delay. The client does not run until ``start`` is called."""
        self.pid = journal.pid
        self.node_id = node_id
        self.journal = journal
        self.over = False
        self.broken = False
        """Whether the server has closed the connection."""
        self.stalled_until = 0.0
        self._kernel = kernel
        self._port = port
        self._delay = delay
        self._read_event = read_event
        self._script = script
        self._on_event = on_event
        self._connection: IpcConnection | None = None
        self._inbox: deque[tuple[str, bytes, float]] = deque()
        self._turn_due = False
        self._asked = False
        self._parked = False

    def start(self) -> None:
        """Connect, then run the script."""
        self._connect()

    def unpark(self) -> None:
        """Resume the script if it is waiting in a ``Park`` step."""
        if self._parked and not self.over:
            self._parked = False
            self._kernel.after(0.0, self._go, lambda: self._script.send(b""))

    def die(self) -> None:
        """Terminate abruptly, as if killed by a signal."""
        if not self.over:
            self._end("dies")

    def stall(self, until: float) -> None:
        """Stop reading input until the time ``until``."""
        self.stalled_until = max(self.stalled_until, until)

    def resume(self) -> None:
        """End a stall."""
        self.stalled_until = 0.0
        self._kernel.after(0.0, self._turn)

    @property
    def asking(self) -> bool:
        """Whether the client is waiting for a response."""
        return self._asked and not self.over

    # Callbacks from the connection (connections.Peer).

    def connected(self, connection: IpcConnection) -> None:
        """Start the script on the accepted connection."""
        if self.over:
            connection.leave()
            return
        self._connection = connection
        self.journal.connected()
        self._kernel.after(self._delay(), self._go, lambda: next(self._script))

    def refused(self) -> None:
        """Retry the connection after a delay."""
        if not self.over:
            self._kernel.after(CONNECT_AGAIN, self._connect)

    def receive(self, kind: str, message: bytes) -> None:
        """Queue a response or an event."""
        self._inbox.append((kind, message, self._kernel.now))
        self._wake()

    def lost(self, reason: str) -> None:
        """Queue the disconnection, so that earlier messages are read first."""
        self._inbox.append(("lost", reason.encode(), self._kernel.now))
        self._wake()

    # Running the script.

    def _connect(self) -> None:
        if self.over:
            return
        found = self._port.backlog(self.node_id, self.journal.service)
        if found is None:
            self._kernel.after(CONNECT_AGAIN, self._connect)
            return
        self.journal.process, queue, wake = found
        queue.append(self)
        wake()

    def _wake(self) -> None:
        if not self.over and not self._turn_due:
            self._turn_due = True
            self._kernel.after(self._delay(), self._turn)

    def _turn(self) -> None:
        if self.over or self._kernel.now < self.stalled_until:
            return  # ``resume`` schedules the next turn.
        self._turn_due = False
        while self._inbox and not self.over:
            kind, message, visible_at = self._inbox.popleft()
            if kind == "event":
                event = self._read_event(message)
                if event is not None:
                    self.journal.told(event, visible_at)
                    self._on_event(event)
            elif kind == "response":
                self.journal.answered(message)
                if self._asked:
                    self._asked = False
                    self._go(lambda message=message: self._script.send(message))  # type: ignore[misc]
            else:
                self._break(message.decode())

    def _break(self, reason: str) -> None:
        self.broken = True
        self.journal.lost(reason)
        if self._asked or self._parked:
            self._asked = self._parked = False
            self._go(lambda: self._script.throw(LibraryError(reason)))

    def _go(self, advance: Callable[[], Step | OneWay | Park]) -> None:
        """Run the script until it has to wait for a step to complete."""
        if self.over:
            return
        try:
            step = advance()
            while True:
                if isinstance(step, Sleep):
                    self._kernel.after(step.seconds, self._go, lambda: self._script.send(b""))
                    return
                try:
                    if self._perform(step):
                        return
                except CorosyncError as error:
                    step = self._script.throw(error)
                else:
                    step = self._script.send(b"")
        except (StopIteration, CorosyncError) as end:
            self._end("closes" if isinstance(end, StopIteration) else f"gives up: {type(end).__name__}")

    def _perform(self, step: Call | OneWay | Park) -> bool:
        """Perform a step, and return whether the script has to wait."""
        if self.broken or self._connection is None:
            raise LibraryError("the daemon has gone")
        if isinstance(step, Park):
            self._parked = True
            return True
        self._connection.put(step.request, step.flow_limit)
        asks = isinstance(step, Call)
        self.journal.asked(step.request, answered=asks)
        self._asked = asks
        return asks

    def _end(self, how: str) -> None:
        self.over = True
        self.journal.ended(how)
        self._script.close()
        if self._connection is not None:
            self._connection.leave()


def with_retries(steps: Callable[[], Generator[Any, bytes, None]], pause: float) -> Script:
    """Run ``steps``, retrying after ``pause`` seconds whenever they raise TryAgain."""
    while True:
        try:
            yield from steps()
            return
        except TryAgain:
            yield Sleep(pause)


def mcast(session: Session, data: bytes, guarantee: int) -> Script:
    """Multicast a message, as ``Cpg.mcast`` does."""
    request = session.mcast(data, guarantee)
    if isinstance(request, bytes):
        yield OneWay(request, MCAST_FLOW_LIMIT)
    else:
        yield from request
