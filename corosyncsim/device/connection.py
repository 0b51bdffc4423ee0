"""The TCP connection between corosync-qdevice and qnetd, and its messages."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple

from corosyncd.totem.events import NO_RING, RingId
from corosyncsim.model.kernel import Kernel


class Vote(Enum):
    """qnetd's answer."""

    ACK = auto()
    NACK = auto()
    WAIT = auto()
    NO_CHANGE = auto()


class Kind(Enum):
    """Message types. The reply to ``INIT`` and ``ECHO`` has the same type."""

    INIT = auto()
    ECHO = auto()
    MEMBERSHIP = auto()
    QUORUM = auto()
    VOTE = auto()
    """From qnetd; the client confirms it if it has a sequence number."""
    CONFIRM = auto()
    CLOSE = auto()


class Message(NamedTuple):
    """The fields of all types."""

    kind: Kind
    ring_id: RingId = NO_RING
    members: frozenset[int] = frozenset()
    vote: Vote = Vote.NO_CHANGE
    sequence: int = 0


class Route:
    """The path between one node and qnetd. Messages keep their order, and wait while it is cut, as TCP retransmits them."""

    def __init__(self, kernel: Kernel, delay: float) -> None:
        self._kernel = kernel
        self._delay = delay
        self._cuts = 0
        self._waiting: deque[tuple[Connection, Callable[[Message], None], Message]] = deque()

    def cut(self) -> None:
        """Block it until as many ``mend`` calls have come."""
        self._cuts += 1

    def mend(self) -> None:
        """Undo one ``cut``."""
        self._cuts -= 1
        while self._waiting and not self._cuts:
            connection, receive, message = self._waiting.popleft()
            if not (message.kind is Kind.INIT and connection.abandoned):
                self.carry(connection, receive, message)

    def carry(self, connection: Connection, receive: Callable[[Message], None], message: Message) -> None:
        """Hand a message to the other end."""
        if self._cuts:
            self._waiting.append((connection, receive, message))
        else:
            self._kernel.after(self._delay, receive, message)


class Connection:
    """One connection of a node's client."""

    def __init__(
        self,
        node_id: int,
        route: Route,
        server: Callable[[Connection, Message], None],
        client: Callable[[Connection, Message], None],
    ) -> None:
        self.node_id = node_id
        self.abandoned = False
        """Whether the client has closed it."""
        self._route = route
        self._server = server
        self._client = client

    def to_server(self, message: Message) -> None:
        """Send from the client."""
        self.abandoned |= message.kind is Kind.CLOSE
        self._route.carry(self, lambda arrived: self._server(self, arrived), message)

    def to_client(self, message: Message) -> None:
        """Send from qnetd."""
        self._route.carry(self, lambda arrived: self._client(self, arrived), message)
