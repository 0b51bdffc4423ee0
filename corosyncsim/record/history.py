"""The history that the property checkers examine: what each process sent, delivered and installed.

The events are those of the extended virtual synchrony specification (Moser et al., ICDCS 1994): send, deliver, configuration
change and failure. A *process* is one incarnation of a node, so a restart creates a new process. A message is *sent* when its
originator first transmits the frame that completes it, on the ring named in that frame. Until then it is queued and belongs to no
configuration.

Fragmentation is not covered by the specification. A configuration change may fall between two fragments of a long message. The
remainder is sent on the next ring, where a process that missed the beginning must discard it. Such a message's ``begun_on``
differs from the ring on which it is sent, and ``History.missed_first_fragment`` identifies the processes that cannot deliver it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from corosyncd.totem.events import ConfigurationKind, RingId
from corosyncsim.record.journal import Journal
from corosyncsim.record.mechanisms import Mechanism
from corosyncsim.record.process import Process
from corosyncsim.record.standings import Standings


class Message(NamedTuple):
    """Identifies a message by its sender and the sender's message number."""

    sender: Process
    number: int

    def __str__(self) -> str:
        return f"{self.sender}:{self.number}"


class Ring(NamedTuple):
    """Identifies a configuration by its ring id and the number of times that its representative had lost its storage.

    A node that loses its disk restarts its ring sequence numbers and may reuse an old ring id. That is not a protocol error, so
    the new configuration is given a distinct identity.
    """

    representative: int
    sequence: int
    losses: int = 0

    def __str__(self) -> str:
        suffix = f"'{self.losses}" if self.losses else ""
        return f"{self.representative:x}.{self.sequence:x}{suffix}"


NO_RING = Ring(0, 0)


class Submitted(NamedTuple):
    """A client submitted a message."""

    order: int
    time: float
    message: Message
    size: int
    digest: int
    safe: bool = False


class Sent(NamedTuple):
    """The originator transmitted a message's final frame for the first time."""

    order: int
    time: float
    message: Message
    ring: Ring
    begun_on: Ring
    position: tuple[int, int]
    """The frame's sequence number on the ring, and the message's index in the frame."""


class Delivered(NamedTuple):
    """A message was delivered. ``message`` is None if its body has no valid identity."""

    order: int
    time: float
    message: Message | None
    originator: int
    size: int
    digest: int
    marked: bool = False
    """Whether the application was warned that some members may lack this safe message."""


class Installed(NamedTuple):
    """A configuration was installed."""

    order: int
    time: float
    kind: ConfigurationKind
    ring: Ring
    members: tuple[int, ...]


class Failed(NamedTuple):
    """The process crashed or shut down cleanly."""

    order: int
    time: float
    how: str = "ends"


class InjectedFault(NamedTuple):
    """An injected fault. ``until`` is the time at which it is reverted, and equals ``time`` if it has no duration."""

    time: float
    until: float
    kind: str
    nodes: tuple[int, ...]
    text: str
    link: int | None = None
    """The affected knet link, or None for all links."""


class LinkChange(NamedTuple):
    """A knet link came up or went down, as seen from one end."""

    time: float
    process: Process
    link: int
    node: int
    """The node at the other end of the link."""
    up: bool


class Note(NamedTuple):
    """An informational event, such as a log message. ``who`` names the process or component that produced it."""

    time: float
    who: str
    text: str


Event = Sent | Delivered | Installed | Failed


@dataclass(slots=True)
class Epoch:
    """The events of one process from installing a regular configuration until installing the next."""

    process: Process
    ring: Ring
    members: tuple[int, ...]
    sent: list[Sent] = field(default_factory=list)
    regular: list[Delivered] = field(default_factory=list)
    transitional: Installed | None = None
    in_transition: list[Delivered] = field(default_factory=list)
    next_ring: Ring | None = None
    failed: bool = False

    def delivered(self) -> Iterator[Delivered]:
        """Yield the deliveries of the regular and the transitional configuration, in order."""
        yield from self.regular
        yield from self.in_transition


@dataclass
class NodeLists:
    """The expectations for a run with wrong node lists. ``agreeing`` holds the nodes whose list is always correct."""

    agreeing: frozenset[int]
    until: float
    """The end of the checked phase, in seconds."""
    longest_allowed: float
    """The longest permitted gap between deliveries, in seconds."""
    unnamed: dict[int, str] = field(default_factory=dict)
    """The misconfigured hosts that no log identifies, with their mistakes."""
    longest: float = 0.0
    """The longest observed gap between deliveries."""
    removed: set[int] = field(default_factory=set)
    """The nodes that a member's reload omits. As in Corosync, the timeouts may evict them instead of that member."""


class Quiet(NamedTuple):
    """The outcome of the fault-free phase that ends a run. Times are in seconds, or None if the event did not occur."""

    began: float
    one_configuration_by: float
    one_configuration_at: float | None
    drained_by: float
    drained_at: float | None
    undelivered: tuple[tuple[Process, Message], ...]
    still_apart: tuple[str, ...]
    leaving: frozenset[Process] = frozenset()
    """The processes that were between two configurations when the run ended."""


class Timing(NamedTuple):
    """Time bounds in seconds, derived from a run's settings and network."""

    round: float
    """The token timeout plus the consensus timeout."""
    hold: float
    """How long an idle ring holds the token."""
    forming: float
    """The time from consensus on a membership to its quorum decision, without packet loss."""
    device: float
    """How long a quorum device can delay synchronisation, or 0 without a device."""
    lossless: bool
    """Whether datagrams are lost only to faults."""
    links: int


@dataclass
class History:
    """The record of a run that the checkers examine. It is complete once the run has ended."""

    events: dict[Process, list[Event]] = field(default_factory=dict)
    submitted: dict[Message, Submitted] = field(default_factory=dict)
    sent: dict[Message, Sent] = field(default_factory=dict)
    storage_losses: dict[Process, int] = field(default_factory=dict)
    """How many times the node had lost its stored ring sequence number when each process started."""
    started: dict[Process, float] = field(default_factory=dict)
    pauses: list[tuple[Process, float, float]] = field(default_factory=list)
    """The process, start and end of each pause."""
    faults: list[InjectedFault] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)
    links: list[LinkChange] = field(default_factory=list)
    reliable_links: int = 0
    """The number of knet links, or 0 if they are subject to random loss."""
    timing: Timing | None = None
    mechanisms: set[Mechanism] = field(default_factory=set)
    """The mechanisms that the run exercised."""
    services: Journal | None = None
    """The journal of the services and their clients, or None on a bare ring."""
    node_lists: NodeLists | None = None
    """The expectations for wrong node lists, or None if all lists are correct."""
    standings: Standings | None = None
    """Samples of the nodes' quarantines, or None if the run takes none."""
    quiet: Quiet | None = None
    """None until the quiet phase has run. Liveness cannot be checked before then."""

    @cached_property
    def epochs(self) -> dict[Process, list[Epoch]]:
        """Each process's events, split at regular configurations. The first epoch precedes them all and has NO_RING."""
        return {process: _epochs(process, events) for process, events in self.events.items()}

    @cached_property
    def order_on_ring(self) -> dict[Ring, list[Sent]]:
        """The messages sent on each ring, in the ring's total order."""
        rings: dict[Ring, list[Sent]] = {}
        for sent in self.sent.values():
            rings.setdefault(sent.ring, []).append(sent)
        for sendings in rings.values():
            sendings.sort(key=lambda sent: sent.position)
        return rings

    @cached_property
    def _path(self) -> dict[Process, list[Ring]]:
        return {process: [epoch.ring for epoch in epochs] for process, epochs in self.epochs.items()}

    def formed(self) -> set[Ring]:
        """Return the regular configurations that any process installed."""
        return {
            event.ring
            for events in self.events.values()
            for event in events
            if isinstance(event, Installed) and event.kind is ConfigurationKind.REGULAR
        }

    def ring_named(self, process: Process, ring_id: RingId, time: float) -> Ring:
        """Return the configuration that ``ring_id`` denoted for a process at the given time."""
        name = Ring(ring_id.representative, ring_id.sequence)
        for event in self.events.get(process, ()):
            if isinstance(event, Installed) and event.time <= time and (event.ring[:2] == ring_id):
                name = event.ring
        return name

    def missed_first_fragment(self, process: Process, sent: Sent) -> bool:
        """Return whether ``process`` missed the start of a message because it was not on all the sender's rings since then."""
        if sent.begun_on == sent.ring or process == sent.message.sender:
            return False
        others, own = self._path[sent.message.sender], self._path.get(process, [])
        if sent.begun_on not in others or sent.ring not in others or sent.begun_on not in own:
            return True
        common = others[others.index(sent.begun_on) : others.index(sent.ring) + 1]
        start = own.index(sent.begun_on)
        return own[start : start + len(common)] != common

    def parted(self, ring: Ring, process: Process, other: Process, until: float) -> bool:
        """Return whether two members of ``ring`` later installed different sequences of rings.

        The sequence for ``process`` extends one ring past the time ``until``, because its last deliveries may belong to a ring
        that it was about to leave. A process that fails before then counts as having a different sequence.
        """
        others = self._path.get(other, [])
        rings: list[Ring] = []
        for event in self.events.get(process, ()):
            if isinstance(event, Failed) and rings:
                return True
            if isinstance(event, Installed) and event.kind is ConfigurationKind.REGULAR and (rings or event.ring == ring):
                rings.append(event.ring)
                if event.time > until:
                    break
        if ring not in others:
            return False
        start = others.index(ring)
        return others[start : start + len(rings)] != rings

    def incarnations(self) -> Iterator[Process]:
        """Yield the processes that were still running at the end of the run."""
        for process, events in self.events.items():
            if not events or not isinstance(events[-1], Failed):
                yield process


def _epochs(process: Process, events: list[Event]) -> list[Epoch]:
    epoch = Epoch(process, NO_RING, ())
    epochs = [epoch]
    for event in events:
        match event:
            case Delivered():
                (epoch.in_transition if epoch.transitional else epoch.regular).append(event)
            case Sent():
                epoch.sent.append(event)
            case Installed(kind=ConfigurationKind.TRANSITIONAL):
                epoch.transitional = event
            case Installed():
                epoch.next_ring = event.ring
                epoch = Epoch(process, event.ring, event.members)
                epochs.append(epoch)
            case Failed():
                epoch.failed = True
    return epochs


class RingNames:
    """Maps ring ids to ``Ring`` identities, distinguishing ids that a representative reuses after losing its disk."""

    def __init__(self) -> None:
        self._names: dict[RingId, Ring] = {}

    def name(self, ring_id: RingId, seen_at: int, losses: int) -> Ring:
        """Return the configuration that ``ring_id`` denotes on node ``seen_at``, which has lost its storage ``losses`` times."""
        name = self._names.get(ring_id)
        if name is None or (seen_at == ring_id.representative and name.losses != losses):
            name = Ring(ring_id.representative, ring_id.sequence, losses if seen_at == ring_id.representative else 0)
            self._names[ring_id] = name
        return name
