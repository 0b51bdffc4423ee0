"""The TCP connection between corosync-qdevice and qnetd, and its messages."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple

from corosyncd.totem.events import NO_RING, RingId
from corosyncsim.kernel import Kernel


class Vote(Enum):
    """The vote in a reply from qnetd."""

    ACK = auto()
    NACK = auto()
    WAIT = auto()
    NO_CHANGE = auto()


class Kind(Enum):
    """Message types. A reply to ``INIT`` or ``ECHO`` has the same type as its request."""

    INIT = auto()
    ECHO = auto()
    MEMBERSHIP = auto()
    QUORUM = auto()
    VOTE = auto()
    """A vote from qnetd. The client must confirm a vote that carries a sequence number."""
    CONFIRM = auto()
    CLOSE = auto()


class Message(NamedTuple):
    """A message of any type. Unused fields keep their defaults."""

    kind: Kind
    ring_id: RingId = NO_RING
    members: frozenset[int] = frozenset()
    vote: Vote = Vote.NO_CHANGE
    sequence: int = 0


class Route:
    """The path between one node and qnetd. As with TCP, messages stay in order and are delayed, not lost, while it is cut."""

    def __init__(self, kernel: Kernel, delay: float) -> None:
        self._kernel = kernel
        self._delay = delay
        self._cuts = 0
        self._waiting: deque[tuple[QnetdConnection, Callable[[Message], None], Message]] = deque()

    def cut(self) -> None:
        """Block the route. Calls nest, so each needs a matching ``mend``."""
        self._cuts += 1

    def mend(self) -> None:
        """Undo one ``cut``, if there is any."""
        self._cuts = max(self._cuts - 1, 0)
        while self._waiting and not self._cuts:
            connection, receive, message = self._waiting.popleft()
            if not (message.kind is Kind.INIT and connection.abandoned):
                self.carry(connection, receive, message)

    def carry(self, connection: QnetdConnection, receive: Callable[[Message], None], message: Message) -> None:
        """Deliver a message after the route's delay, or queue it while the route is cut."""
        if self._cuts:
            self._waiting.append((connection, receive, message))
        else:
            self._kernel.after(self._delay, receive, message)


class QnetdConnection:
    """A connection from one node's corosync-qdevice to qnetd."""

    def __init__(
        self,
        node_id: int,
        route: Route,
        server: Callable[[QnetdConnection, Message], None],
        client: Callable[[QnetdConnection, Message], None],
    ) -> None:
        self.node_id = node_id
        self.abandoned = False
        """Whether the client has closed the connection."""
        self._route = route
        self._server = server
        self._client = client

    def to_server(self, message: Message) -> None:
        """Send a message from the client to qnetd."""
        self.abandoned |= message.kind is Kind.CLOSE
        self._route.carry(self, lambda arrived: self._server(self, arrived), message)

    def to_client(self, message: Message) -> None:
        """Send a message from qnetd to the client."""
        self._route.carry(self, lambda arrived: self._client(self, arrived), message)
