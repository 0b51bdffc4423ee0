"""The journal of clients' requests, responses and events, against which the properties above the ring are checked.

A client is one connection of one process. Message bodies are stored as a length and a checksum. Times are in simulated seconds.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple
from zlib import crc32

from coroipc.messages import status_of
from corosyncd.totem.events import RingId
from corosyncsim.kernel import Kernel
from corosyncsim.plan.options import Options
from corosyncsim.record.electorate import Electorate
from corosyncsim.record.process import Process
from corosyncsim.record.trace import Trace
from libcmap.session import KeyChange
from libcpg.messages import ConfigurationChange, Deliver, TotemConfiguration
from libquorum.messages import NodeListNotification, QuorumNotification

Place = tuple[int, int]
"""The node id and pid that identify a group member."""

NOBODY: Final = Process(0, 0)


class RequestSent(NamedTuple):
    """The client sent a request."""

    time: float
    request: int
    answered: bool
    """Whether the request expects a response."""


class ResponseRead(NamedTuple):
    """The client read a response."""

    time: float
    response: int
    status: int


class MessageReceived(NamedTuple):
    """A group message was delivered."""

    time: float
    sender: Place
    size: int
    digest: int


class Changed(NamedTuple):
    """The group's membership changed. ``left`` and ``joined`` hold (node, pid, reason) in the order received."""

    time: float
    members: tuple[Place, ...]
    left: tuple[tuple[int, int, int], ...]
    joined: tuple[tuple[int, int, int], ...]


class RingNotified(NamedTuple):
    """A notification of the ring on which subsequent events are ordered."""

    time: float
    ring_id: RingId
    members: tuple[int, ...]


class QuorumNotified(NamedTuple):
    """A quorum notification."""

    time: float
    quorate: bool
    ring_id: RingId
    members: tuple[int, ...]


class NodesNotified(NamedTuple):
    """A notification of a ring's members, which precedes its quorum decision."""

    time: float
    ring_id: RingId
    members: tuple[int, ...]


class KeyNotified(NamedTuple):
    """A key change notification. Values are as the library decodes them, or None if absent."""

    time: float
    key: str
    event: int
    new: object
    old: object


class Lost(NamedTuple):
    """The server closed the connection."""

    time: float
    reason: str


Entry = (
    RequestSent | ResponseRead | MessageReceived | Changed | RingNotified | QuorumNotified | NodesNotified | KeyNotified | Lost
)


class Sent(NamedTuple):
    """A group message that a client has sent."""

    time: float
    size: int
    digest: int
    safe: bool = False


@dataclass(slots=True)
class ClientJournal:
    """The journal of one client."""

    kernel: Kernel
    trace: Trace
    node_id: int
    number: int
    pid: int
    service: str
    process: Process = NOBODY
    """The incarnation of the node that the client last tried to connect to."""
    group: bytes | None = None
    connected_at: float | None = None
    ended_at: float | None = None
    lost_at: float | None = None
    left_at: float | None = None
    """When the client asked to leave its group."""
    entries: list[Entry] = field(default_factory=list)
    sent: list[Sent] = field(default_factory=list)
    began_at: float = field(init=False)

    def __post_init__(self) -> None:
        self.began_at = self.kernel.now

    def __str__(self) -> str:
        return f"{self.node_id}:{self.service}{self.number}"

    @property
    def left_group(self) -> bool:
        """Whether the client has asked to leave its group."""
        return self.left_at is not None

    def write(self, what: str) -> None:
        """Write a line to the trace."""
        self.trace.write(str(self), what)

    def connected(self) -> None:
        """Record that the engine accepted the connection."""
        self.connected_at = self.kernel.now
        self.write(f"pid {self.pid} connects")

    def asked(self, request: bytes, *, answered: bool) -> None:
        """Record a request."""
        number = int.from_bytes(request[:4], "little", signed=True)
        self.entries.append(RequestSent(self.kernel.now, number, answered))
        if self.trace.wanted:
            self.write(f"asks {number} ({len(request)} B)")

    def answered(self, response: bytes) -> None:
        """Record a response."""
        number = int.from_bytes(response[:4], "little", signed=True)
        status = status_of(response)
        self.entries.append(ResponseRead(self.kernel.now, number, status))
        if self.trace.wanted:
            self.write(f"is answered {number} with status {status}")

    def told(self, event: Any, visible_at: float) -> None:
        """Record an event that became readable at ``visible_at``."""
        entry = _entry(visible_at, event)
        if entry is not None:
            self.entries.append(entry)
            if self.trace.wanted:
                self.write(f"is told {_describe(entry)}")

    def lost(self, reason: str) -> None:
        """Record that the server closed the connection."""
        self.lost_at = self.kernel.now
        self.entries.append(Lost(self.kernel.now, reason))
        self.write(f"loses its connection: {reason}")

    def ended(self, how: str) -> None:
        """Record the client's exit."""
        self.ended_at = self.kernel.now
        self.write(how)

    def leaves(self) -> None:
        """Record the client's request to leave its group."""
        self.left_at = self.kernel.now

    def sends(self, data: bytes, *, safe: bool = False) -> None:
        """Record a group message passed to the library."""
        self.sent.append(Sent(self.kernel.now, len(data), crc32(data), safe))

    def not_sent(self) -> None:
        """Remove the last message, which the library rejected."""
        self.sent.pop()


def _entry(time: float, event: Any) -> Entry | None:
    match event:
        case Deliver():
            return MessageReceived(time, (event.nodeid, event.pid), len(event.data), crc32(event.data))
        case ConfigurationChange():
            members = tuple((address.nodeid, address.pid) for address in event.members)
            return Changed(time, members, tuple(map(tuple, event.left)), tuple(map(tuple, event.joined)))  # type: ignore[arg-type]
        case TotemConfiguration():
            return RingNotified(time, RingId(event.ring_nodeid, event.ring_sequence), event.members)
        case QuorumNotification():
            return QuorumNotified(time, event.quorate, RingId(event.ring_nodeid, event.ring_sequence), event.members)
        case NodeListNotification():
            return NodesNotified(time, RingId(event.ring_nodeid, event.ring_sequence), event.members)
        case KeyChange():
            new, old = event.new, event.old
            return KeyNotified(time, event.key, int(event.event), new and new.value, old and old.value)
    return None


def _describe(entry: Entry) -> str:
    match entry:
        case MessageReceived(sender=(node_id, pid), size=size, digest=digest):
            return f"message {digest:08x} of {node_id}:{pid}, {size} B"
        case Changed(members=members, left=left, joined=joined):
            return f"members {_places(members)} left {_places(left)} joined {_places(joined)}"
        case RingNotified(ring_id=ring_id, members=nodes):
            return f"ring {ring_id} of {list(nodes)}"
        case QuorumNotified(quorate=quorate, ring_id=ring_id, members=nodes):
            return f"{'quorate' if quorate else 'not quorate'} on ring {ring_id} of {list(nodes)}"
        case NodesNotified(ring_id=ring_id, members=nodes):
            return f"nodes of ring {ring_id}: {list(nodes)}"
        case KeyNotified(key=key, new=new):
            return f"{key} = {new!r}"
    return str(entry)


def _places(places: tuple[tuple[int, ...], ...]) -> str:
    return "[" + " ".join(f"{place[0]}:{place[1]}" + (f"({place[2]})" if len(place) > 2 else "") for place in places) + "]"


class Synchronised(NamedTuple):
    """All of a node's services have synchronised on a ring, so its clients may now receive that ring's messages."""

    time: float
    ring_id: RingId


class Departed(NamedTuple):
    """A node has left its ring."""

    time: float
    ring_id: RingId


class Death(NamedTuple):
    """An engine's process exited while its node kept running."""

    time: float
    engine: str
    reason: str


class EngineTimedOut(NamedTuple):
    """An executive killed an unresponsive engine. ``silent_since`` is when the engine last ran."""

    time: float
    engine: str
    silent_since: float
    reason: str


class Decided(NamedTuple):
    """A quorum decision that votequorum sent to the quorum engine."""

    time: float
    quorate: bool
    ring_id: RingId
    members: tuple[int, ...]


class KeyChanged(NamedTuple):
    """A key in the node's map changed. Values are (type, bytes), or None if absent."""

    time: float
    key: str
    new: tuple[int, bytes] | None
    old: tuple[int, bytes] | None


class Reloaded(NamedTuple):
    """The configuration was reloaded. ``keys`` holds the resulting values of the keys that vary between reloads."""

    time: float
    keys: tuple[tuple[str, object], ...]


NodeEvent = Synchronised | Departed | Death | EngineTimedOut | Decided | KeyChanged | Reloaded


class Poll(NamedTuple):
    """corosync-qdevice has cast or withheld its vote."""

    time: float
    cast: bool
    accepted_at: float | None = None


class Early(NamedTuple):
    """A group message that the ring delivered while the node was still synchronising."""

    time: float
    node_id: int
    ring_id: RingId
    sender: Place
    size: int
    digest: int


class Stale(NamedTuple):
    """Synchronisation data that was delivered on a different ring from the one that it was created for."""

    time: float
    node_id: int
    ring_id: RingId
    source: int
    rounds: tuple[RingId, ...]


@dataclass(slots=True)
class Journal:
    """The record of all services and clients in one run."""

    clients: list[ClientJournal] = field(default_factory=list)
    nodes: dict[Process, list[NodeEvent]] = field(default_factory=dict)
    early: list[Early] = field(default_factory=list)
    cut: set[tuple[Place, int, int]] = field(default_factory=set)
    """The (sender, size, checksum) of each message whose fragments were sent on more than one ring."""
    stale: list[Stale] = field(default_factory=list)
    longest_silences: dict[tuple[int, str], tuple[float, float]] = field(default_factory=dict)
    """By node and engine: the longest time from the executive's last frame to a reply, and when that reply was sent."""
    electorate: Electorate = field(default_factory=lambda: Electorate((), Options()))
    polls: dict[int, list[Poll]] = field(default_factory=dict)
    """The quorum device's polls, by node."""
    stops: list[tuple[float, int]] = field(default_factory=list)
    """The (time, node) of each clean shutdown."""
    exits: list[tuple[float, int, str]] = field(default_factory=list)
    """The (time, node, reason) of each exit that a daemon initiated itself."""
    unsettled: list[str] = field(default_factory=list)
    """Descriptions of whatever had not converged by the end of the run."""
    examined: dict[str, dict[int, object]] = field(default_factory=dict)
    """Each node's reply to each of the queries made after the run converged."""
    leftover: list[tuple[int, str]] = field(default_factory=list)
    """The (node, description) of each connection that an engine still held after its client had exited."""

    def differing_replies(self) -> dict[str, dict[int, object]]:
        """Return the final queries to which the nodes gave different replies."""
        return {question: answers for question, answers in self.examined.items() if len(set(map(str, answers.values()))) > 1}
