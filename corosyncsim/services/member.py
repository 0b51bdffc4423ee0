"""A simulated member of a closed process group, for tests and application replicas.

It runs libcpg's own session on virtual time. Operations run in order, and are retried on TRY_AGAIN.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from corosyncsim.record.journal import ClientJournal, Place
from corosyncsim.services.program import Park, Program, ReadEvent, Script, mcast, with_retries
from corosyncsim.services.services import Services
from libcpg.messages import ConfigurationChange, Deliver, Guarantee
from libcpg.session import Event, Session

AGAIN: Final = 0.01
"""Seconds before a call that failed with TRY_AGAIN is retried."""


class Member:
    """A client with one cpg connection on one node.

    ``events`` lists the events received, in order. ``on_event`` is called for each event as it arrives, and may call any method.
    """

    def __init__(self, services: Services, node_id: int, on_event: Callable[[Event], None] | None = None) -> None:
        """Connect as soon as the node's daemon accepts clients."""
        self.events: list[Event] = []
        self.members: tuple[Place, ...] = ()
        """The (node id, pid) of each group member, as last reported."""
        self._on_event = on_event
        self._session: Session
        self._operations: deque[Callable[[], Script]] = deque()
        self._program: Program = services.program(node_id, "cpg", self._make, self._told)

    @property
    def node_id(self) -> int:
        """The id of the node that this member runs on."""
        return self._program.node_id

    @property
    def place(self) -> Place:
        """The (node id, pid) that identifies this member in the group."""
        return self._program.node_id, self._program.pid

    @property
    def joined(self) -> bool:
        """Whether this member is in the group, according to the last membership that it received."""
        return self.place in self.members

    @property
    def lost(self) -> bool:
        """Whether the daemon or the cpg engine has closed the connection. To reconnect, create a new member."""
        return self._program.broken

    @property
    def deliveries(self) -> list[bytes]:
        """The messages delivered to this member, in order."""
        return [event.data for event in self.events if isinstance(event, Deliver)]

    @property
    def group(self) -> bytes | None:
        """The group passed to ``join``, or None."""
        return self._program.journal.group

    @property
    def last_word(self) -> int:
        """The checksum of the last message that this member sent, or 0 if it has sent none."""
        sent = self._program.journal.sent
        return sent[-1].digest if sent else 0

    def join(self, group: str | bytes) -> None:
        """Join a group. The first ConfigurationChange confirms the join."""
        self._program.journal.group = group.encode() if isinstance(group, str) else group
        self._do(lambda: self._session.join(group))

    def mcast(self, data: bytes, guarantee: int = Guarantee.AGREED) -> None:
        """Multicast a message to the group."""
        self._program.journal.sends(data, safe=guarantee == Guarantee.SAFE)
        self._do(lambda: mcast(self._session, data, guarantee))

    def leave(self) -> None:
        """Leave the group. The leave is confirmed by a ConfigurationChange that lists this member as left."""
        self._program.journal.leaves()
        self._do(lambda: self._session.leave(self._program.journal.group or b""))

    def die(self) -> None:
        """Terminate abruptly, without leaving the group."""
        self._program.die()

    def _do(self, steps: Callable[[], Script]) -> None:
        self._operations.append(steps)
        self._program.unpark()

    def _make(self, journal: ClientJournal) -> tuple[ReadEvent, Script]:
        self._session = Session(initial_totem_configuration=True, pid=journal.pid)
        return self._session.event, self._incarnation()

    def _incarnation(self) -> Script:
        while True:
            while self._operations:
                yield from with_retries(self._operations[0], AGAIN)
                self._operations.popleft()
            yield Park()

    def _told(self, event: Event) -> None:
        self.events.append(event)
        if isinstance(event, ConfigurationChange):
            self.members = tuple((address.nodeid, address.pid) for address in event.members)
        if self._on_event is not None:
            self._on_event(event)
