"""Records what the nodes do: it builds the history, feeds the online checkers and writes the trace."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast
from zlib import crc32

from corosyncd.log.event import LogEvent
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import Configuration, ConfigurationKind, RingId
from corosyncsim.checkers import quarantine
from corosyncsim.checkers.early_suspicion import EarlySuspicions
from corosyncsim.checkers.exclusion_deadline import ExclusionDeadlines
from corosyncsim.checkers.ring_rules import Progress, RingRules
from corosyncsim.checkers.violation import Violation
from corosyncsim.kernel import Kernel
from corosyncsim.model.knet import KnetLinks
from corosyncsim.record import payload, wiretap
from corosyncsim.record.history import (
    Delivered,
    Event,
    Failed,
    History,
    InjectedFault,
    Installed,
    LinkChange,
    Message,
    Note,
    Ring,
    RingNames,
    Sent,
    Submitted,
)
from corosyncsim.record.mechanisms import LOGGED, Mechanism
from corosyncsim.record.process import Process
from corosyncsim.record.trace import Trace
from corosyncsim.record.wiretap import BadFrame


class _Sender:
    """Reassembly state for a process's two streams of packed frames: ordinary and synchronisation."""

    __slots__ = ("begun_on", "streams")

    def __init__(self) -> None:
        self.streams = (wiretap.Assembly(), wiretap.Assembly())
        self.begun_on: list[Ring | None] = [None, None]


class Recorder:
    """Receives every event from the nodes of one run."""

    def __init__(
        self, kernel: Kernel, trace: Trace, parameters: TotemConfig, *, names_messages: bool = True, checks_packets: bool = True
    ) -> None:
        """If ``names_messages`` is true, track individual messages by the identity in their bodies, and otherwise only frames.

        Without ``checks_packets``, the nodes report neither packets nor steps, so the online checkers' verdicts are void.
        """
        self.checks_packets = checks_packets
        self.history = History()
        self.rules = RingRules(parameters.window_size)
        self.suspicions = EarlySuspicions(parameters)
        self.deadlines = ExclusionDeadlines(parameters)
        self.invariants: list[Violation] = []
        """The first broken invariant of the quarantine, if there is one."""
        self._ahead: dict[int, float] = {}
        self.trace = trace
        self._kernel = kernel
        self._names_messages = names_messages
        self._names = RingNames()
        self._senders: dict[Process, _Sender] = {}
        self._order = 0
        self._first = parameters.first_sequence
        self._connected: dict[Process, frozenset[tuple[int, int]]] = {}
        self.deliveries = 0

    def _next(self) -> int:
        self._order += 1
        return self._order

    def _add(self, process: Process, event: Event) -> None:
        self.history.events[process].append(event)

    def ring(self, process: Process, ring_id: RingId) -> Ring:
        """Return the configuration that a ring id denotes for this process."""
        return self._names.name(ring_id, process.node_id, self.history.storage_losses[process])

    def started(self, process: Process, storage_losses: int) -> None:
        """Record the start of an incarnation."""
        self.history.events[process] = []
        self.history.started[process] = self._kernel.now
        self.history.storage_losses[process] = storage_losses
        self._senders[process] = _Sender()
        self.suspicions.started(process.node_id)
        self.trace.write(str(process), "starts")

    def failed(self, process: Process, how: str) -> None:
        """Record the end of an incarnation."""
        self._add(process, Failed(self._next(), self._kernel.now, how))
        self.rules.ended(process.node_id)
        self.deadlines.ended(process.node_id)
        self.trace.write(str(process), how)

    def note(self, process: Process | str, what: str) -> None:
        """Record an informational event."""
        self.history.notes.append(Note(self._kernel.now, str(process), what))
        self.trace.write(str(process), what)

    def logged(self, process: Process, event: LogEvent) -> None:
        """Record a log event from the ring or from knet."""
        self.note(process, f"{event.level}: {event.text}")
        if event.name in ("node_quarantined", "member_accused", "outsider_excluded"):
            self.suspicions.evicts(process.node_id, cast(int, event.fields["node"]))
        if event.name == "outsider_excluded" or (event.name == "failed_to_receive" and event.fields["local"]):
            self.deadlines.withdraws(process.node_id)
        if event.name in LOGGED:
            self.reached(LOGGED[event.name])

    def invariant_broken(self, process: Process, expected: str) -> None:
        """Record that a node's quarantine is in an impossible state."""
        if not self.invariants:
            self.invariants.append(quarantine.PROPERTY.broken(process.node_id, self._kernel.now, expected))

    def reached(self, mechanism: Mechanism) -> None:
        """Record that a mechanism took effect."""
        self.history.mechanisms.add(mechanism)

    def links_changed(self, process: Process, links: KnetLinks) -> None:
        """Record knet's pending log events, and any links that came up or went down."""
        for notice in links.notices():
            self.logged(process, notice)
        connected = links.connected()
        before = self._connected.get(process, frozenset())
        for up in (False, True):
            for link, node in sorted(connected - before if up else before - connected):
                self.history.links.append(LinkChange(self._kernel.now, process, link, node, up))
        self._connected[process] = connected

    def resumed(self, process: Process, paused_at: float) -> None:
        """Record the end of a pause that began at ``paused_at``."""
        self.history.pauses.append((process, paused_at, self._kernel.now))
        self.note(process, f"resumes after {self._kernel.now - paused_at:.3f} s")

    def missed(self, process: Process, gap: float) -> None:
        """Record that a process did not run for the last ``gap`` seconds on its own clock."""
        clock = self._clock(process)
        self.deadlines.resumed(process.node_id, clock - gap, clock)

    def caught_up(self, process: Process) -> None:
        """Record that a process has detected that it was paused for a long time."""
        self.suspicions.resumed(process.node_id)

    def fault_injected(self, kind: str, nodes: tuple[int, ...], duration: float, text: str, link: int | None = None) -> None:
        """Record the start of a fault."""
        self.history.faults.append(InjectedFault(self._kernel.now, self._kernel.now + duration, kind, nodes, text, link))
        self.trace.write("fault", text)

    def fault_prolonged(self, kind: str, nodes: tuple[int, ...], until: float) -> None:
        """Record that the latest such fault lasts at least until this time."""
        faults = self.history.faults
        place = max(place for place, each in enumerate(faults) if (each.kind, each.nodes) == (kind, nodes))
        faults[place] = faults[place]._replace(until=max(faults[place].until, until))

    def clock_jumped(self, process: Process, ahead: float) -> None:
        """Record that a node's clock is now ``ahead`` seconds ahead of simulated time."""
        self.deadlines.jumped(process.node_id, ahead - self._ahead.get(process.node_id, 0.0))
        self._ahead[process.node_id] = ahead

    def _clock(self, process: Process) -> float:
        return self._kernel.now + self._ahead.get(process.node_id, 0.0)

    def read(self, process: Process, buffer: bytes, segment_size: int) -> None:
        """Record that a process read a datagram or a train of datagrams."""
        if len(buffer) >= wiretap.SMALLEST and buffer.startswith(wiretap.HEADER_MAGIC):
            self.suspicions.heard(process.node_id, wiretap.sender(buffer))
        now, clock = self._kernel.now, self._clock(process)
        for start in range(0, len(buffer), segment_size):
            frame = buffer[start : start + segment_size]
            try:
                self.deadlines.read(process.node_id, frame, now, clock)
                if frame[wiretap.TYPE_OFFSET] == wiretap.JOIN:
                    self.suspicions.join_read(process.node_id, wiretap.join(frame))
            except BadFrame:
                continue

    def refused(self, process: Process, peer: int, offender: int) -> None:
        """Record an ICMP error for a datagram to ``peer``. ``offender`` is the peer's host, or 0 for a router."""
        self.suspicions.refused(process.node_id, peer, offender, self._clock(process))
        if self.trace.wanted:
            self.trace.frame(str(process), f"hears from {offender or 'the way'} that {peer}'s port is closed")

    def submitted(self, message: Message, body: bytes, *, safe: bool = False) -> None:
        """Record that a client submitted a message."""
        self.history.submitted[message] = Submitted(self._next(), self._kernel.now, message, len(body), crc32(body), safe)
        if self.trace.wanted:
            self.trace.write(str(message.sender), f"submits {message} {len(body)} B")

    def delivered(self, process: Process, originator: int, body: bytes, *, marked: bool = False) -> Message | None:
        """Record a delivery, and return the message's identity, or None if it has none."""
        message = payload.identity(body[: payload.SMALLEST])
        self._add(process, Delivered(self._next(), self._kernel.now, message, originator, len(body), crc32(body), marked))
        self.deliveries += 1
        if self.trace.wanted:
            self.trace.write(str(process), f"delivers {message} {len(body)} B")
        return message

    def installed(self, process: Process, configuration: Configuration) -> None:
        """Record the installation of a configuration."""
        ring = self.ring(process, configuration.ring_id)
        self._add(process, Installed(self._next(), self._kernel.now, configuration.kind, ring, configuration.members))
        if configuration.kind is ConfigurationKind.REGULAR:
            self.rules.installed(ring, configuration.members)
            self.suspicions.installed(process.node_id, configuration.members)
            times = self._kernel.now, self._clock(process)
            self.deadlines.installed(process.node_id, ring, configuration.ring_id, configuration.members, *times)
        if self.trace.wanted:
            joined, left = list(configuration.joined), list(configuration.left)
            what = f"{configuration.kind.value} {ring} members {list(configuration.members)} joined {joined} left {left}"
            self.trace.write(str(process), what)

    def multicast(self, process: Process, frames: Sequence[bytes], synchronising: bool) -> None:
        """Record outgoing multicast frames."""
        for raw in frames:
            if self.trace.wanted:
                self.trace.frame(str(process), f"sends {wiretap.describe(raw)}")
            try:
                kind = wiretap.frame_type(raw)
                if kind == wiretap.MCAST:
                    self._mcast(process, raw, synchronising)
                elif kind == wiretap.JOIN:
                    join = wiretap.join(raw)
                    self.suspicions.join_sent(process.node_id, join, self._kernel.now, self._clock(process))
            except BadFrame as error:
                self.rules.unreadable(self._kernel.now, process.node_id, str(error))

    def _mcast(self, process: Process, raw: bytes, synchronising: bool) -> None:
        frame = wiretap.mcast(raw, self._first)
        ring = self.ring(process, frame.ring_id)
        if not self.rules.frame_left(self._kernel.now, process.node_id, ring, frame, raw):
            return
        if frame.encapsulates or frame.originator != process.node_id or not self._names_messages:
            return
        sender = self._senders[process]
        stream = int(synchronising)
        continues, messages = sender.streams[stream].completed(raw)
        carried_over = sender.begun_on[stream] if continues else None
        if messages or not continues:
            sender.begun_on[stream] = ring
        for place, message in enumerate(messages):
            begun_on = carried_over if carried_over and not place else ring
            if message is None or message not in self.history.submitted:
                self.rules.unreadable(
                    self._kernel.now, process.node_id, f"frame {frame.seq} of {ring} contains a message that was never submitted"
                )
                continue
            sent = Sent(self._next(), self._kernel.now, message, ring, begun_on, (frame.seq, place))
            if message in self.history.sent:
                self.rules.unreadable(self._kernel.now, process.node_id, f"message {message} is sent a second time")
                continue
            self.history.sent[message] = sent
            self._add(process, sent)

    def unicast(self, process: Process, node_id: int, raw: bytes) -> None:
        """Record an outgoing token or commit token."""
        if self.trace.wanted:
            self.trace.frame(str(process), f"to {node_id}: {wiretap.describe(raw)}")
        try:
            kind = wiretap.frame_type(raw)
            if kind == wiretap.TOKEN:
                token = wiretap.token(raw, self._first)
                self.rules.token_left(self._kernel.now, process.node_id, self.ring(process, token.ring_id), token, raw)
            elif kind == wiretap.COMMIT:
                self.ring(process, wiretap.commit_ring_id(raw))
        except BadFrame as error:
            self.rules.unreadable(self._kernel.now, process.node_id, str(error))

    def stepped(self, process: Process, ring_id: RingId, progress: Progress) -> None:
        """Pass a process's progress after a step to the ring rules checker."""
        self.rules.stepped(self._kernel.now, process.node_id, self.ring(process, ring_id), progress)
