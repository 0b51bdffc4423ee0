"""How a ring behaves as it grows: the daemon's driver and ring on the simulated network, with a CPU cost for every packet.

Unlike the swarm's nodes these are never unlucky; what they have is cost. A node works on one packet at a time; sending to n peers
is n system calls, one behind the other, as over udpu; a token waits until the datagrams before it are read. ``Costs`` are
measured by ``python -m bench.packet_costs``; ``python -m bench.scale`` draws the study in docs/reference/performance.md.

Programs and engines run on other processor cores than the executive; a message costs it only the hand-over to the link.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from struct import Struct
from typing import Final, NamedTuple

from corosyncd.executive.driver import Driver
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import Configuration, ConfigurationKind, Group, Output, Queue, RingId
from corosyncd.totem.ring import Ring
from corosyncd.transport.datagrams import ETHERNET_SEGMENT, ends_with_token, trains
from corosyncsim.model.kernel import Kernel
from corosyncsim.model.socket_buffer import SocketBuffer
from corosyncsim.network import Conditions, Network

SYNCHRONISED_SERVICES: Final = 4
"""Rounds of barriers behind each configuration: votequorum, cmap, cpg and quorum's place in them."""
EXIT_NOTICE_DELAY: Final = 0.05
"""Seconds assumed from the death of an executive until its engines are reaped."""
WIRE: Final = Conditions(delay=50e-6, jitter=0.0, rate=10e9, queue=10_000)
"""Cards and a switch, beside the costs below."""
SMALL_BODY: Final = 512
"""Frames of messages below this size count as small: many messages share one."""
MICROSECOND: Final = 1e-6

_NUMBER = Struct("<Qd")
_BARRIER = Struct("<IQB")


class Costs(NamedTuple):
    """Microseconds of processor time."""

    send_call: float
    """One system call that sends, whatever is in it …"""
    send_frame: float
    """… and each full frame in it."""
    receive_call: float
    receive_frame: float
    wake_up: float
    """From a datagram's arrival at a sleeping process to its first instruction."""
    visit: float
    """The core's work on a token that brings and takes nothing."""
    small_frame_out: float
    """Packing one frame of 64-byte messages …"""
    small_frame_in: float
    """… ordering it and taking it apart."""
    large_frame_out: float
    large_frame_in: float
    hand_over: float
    """A message's way into the link to its engine."""


class Sample(NamedTuple):
    """One message at its own sender."""

    sent_at: float
    delivered_at: float


class Host:
    """One node: the daemon's driver on a processor, and the synchronisation that follows each configuration.

    It is both the driver's ``NodeIO`` and its ``RingUser``.
    """

    watches_ring = False

    def __init__(self, world: World, node_id: int, parameters: TotemConfig) -> None:
        self.node_id = node_id
        self.ring = Ring(node_id, parameters, 0, world.kernel.now)
        self.alive = False
        self.lost = False
        self.installed: Configuration | None = None
        self.configurations = 0
        """Regular ones, with members beside this node."""
        self.synchronised_at = inf
        self.delivered = 0
        self.samples: list[Sample] = []
        self.on_delivery: Callable[[Host], None] = lambda host: None
        self._world = world
        self._driver = Driver(self.ring, self, self)
        self._sockets = SocketBuffer()
        self._exit_notice = b""
        self._busy = False
        self._due = self._armed = inf
        self._spent = 0.0
        """Microseconds that the present step has cost so far."""
        self._step = 0
        self._barriers: set[tuple[int, int]] = set()

    def start(self) -> None:
        """Begin to look for others."""
        self.alive = True
        self._driver.start_ring(self._world.kernel.now)
        self._run(self._driver.step)

    def submit(self, size: int, count: int = 1) -> None:
        """Programs' messages arrive; each carries its sender and its time."""
        self.enqueue(size, count)
        if not self._busy:
            self._run(self._driver.step)
        else:
            self._due = -inf

    def enqueue(self, size: int, count: int) -> None:
        """The same while this node is at work already (``on_delivery``)."""
        now = self._world.kernel.now
        body = _NUMBER.pack(self.node_id, now) + bytes(size - _NUMBER.size)
        self.ring.submit(Group.ENGINES, [body] * count, Queue.NORMAL, 1)
        self._spent += count * self._world.costs.hand_over

    def fail(self, *, host_too: bool) -> None:
        """The process ends; its exit notice follows unless the host has failed too."""
        self.alive = False
        self.lost = True
        if not host_too and self._exit_notice:
            self._world.kernel.after(EXIT_NOTICE_DELAY, self._world.network.multicast, self.node_id, [self._exit_notice])

    def arrive(self, buffer: bytes, segment_size: int, sender: int) -> None:
        """A datagram or a train is in the socket."""
        if self.alive and self._sockets.add((buffer, segment_size, sender, 0), with_knet=False) and not self._busy:
            self._busy = True
            self._world.kernel.after(self._world.costs.wake_up * MICROSECOND, self._work)

    # The event loop.

    def _work(self) -> None:
        kernel = self._world.kernel
        if not self.alive:
            return
        if self._sockets.waiting:
            self._run(self._driver.datagrams_ready)
        elif self._due <= kernel.now:
            self._spent += self._world.costs.visit
            self._run(self._driver.timer_expired)
        else:
            self._busy = False
            if self._due < self._armed:
                self._armed = self._due
                kernel.at(self._due, self._timer, self._due)

    def _timer(self, armed: float) -> None:
        if armed == self._armed:
            self._armed = inf
            if not self._busy:
                self._work()

    def _run(self, handle: Callable[[float], None]) -> None:
        """Take one step; the processor is busy for as long as it costs."""
        self._busy = True
        handle(self._world.kernel.now)
        self._world.kernel.after(self._spent * MICROSECOND, self._work)
        self._spent = 0.0

    # The driver's NodeIO.

    def receive(self) -> list[tuple[bytes, int, int]]:
        if not self._sockets.waiting:
            return []
        buffer, segment_size, sender, _ = self._sockets.take()
        costs, token = self._world.costs, ends_with_token(buffer, segment_size)
        frames = -(-len(buffer) // segment_size) - token
        self._spent += costs.receive_call + frames * (costs.receive_frame + self._world.frame_in) + token * costs.visit
        return [(buffer, segment_size, sender)]

    def send(self, frames: list[bytes], target: int, token: bytes | None) -> None:
        """As the udpu transport does: the token's target first, and the token behind its last frame."""
        self._spent += len(frames) * self._world.frame_out
        if token is not None:
            self._send_to([target], [*frames, token])
        if frames:
            self._send_to([peer for peer in self._world.hosts if peer not in (self.node_id, target)], frames)

    def _send_to(self, peers: list[int], frames: list[bytes]) -> None:
        world, costs = self._world, self._world.costs
        parts = [part for _, part in trains(frames, ETHERNET_SEGMENT)]
        for peer in peers:
            for part in parts:
                self._spent += costs.send_call + len(part) * costs.send_frame
                if peer == self.node_id:
                    world.network.unicast(peer, peer, part[-1])
                else:
                    world.kernel.after(self._spent * MICROSECOND, world.network.send, self.node_id, peer, part)

    def transport_timer(self) -> float:
        return inf

    def handle_transport_timer(self, now: float) -> None:
        """udpu has no timers."""

    def poll_engines(self, now: float) -> bool:
        return False

    def run_actions(self, now: float) -> None:
        """There are no engines."""

    def ring_event(self, output: Output, now: float) -> None:
        """Nothing is stored or logged."""

    def prepare_exit_notice(self, frame: bytes) -> None:
        self._exit_notice = frame

    def arm(self, ring_due: float, due: float, now: float) -> None:
        self._due = ring_due

    # The driver's RingUser.

    @property
    def synchronising(self) -> bool:
        return self.synchronised_at == inf

    def deliver(self, messages: Sequence[tuple[int, Group, bytes]], now: float) -> None:
        self._spent += len(messages) * self._world.costs.hand_over
        complete = False
        for _, group, body in messages:
            if group is Group.SYNC:
                complete = self._barrier(body) or complete
                continue
            self.delivered += 1
            sender, sent_at = _NUMBER.unpack_from(body)
            if sender == self.node_id:
                self.samples.append(Sample(sent_at, now))
        self.on_delivery(self)
        if complete:
            self.synchronised_at = now
            self.ring.synchronization_complete()

    def configuration(self, configuration: Configuration, now: float) -> None:
        if configuration.kind is ConfigurationKind.TRANSITIONAL:
            return
        self.installed = configuration
        self.configurations += len(configuration.members) > 1
        self.synchronised_at = inf
        self._step = 0
        self._barriers.clear()
        self._send_barrier(configuration.ring_id)

    def ring_advanced(self, now: float) -> None:
        """Nothing waits for it."""

    def next_timer(self) -> float:
        return inf

    def handle_timer(self, now: float) -> None:
        """There is none."""

    def _send_barrier(self, ring_id: RingId) -> None:
        body = _BARRIER.pack(*ring_id, self._step)
        self.ring.submit(Group.SYNC, [self.node_id.to_bytes(4, "little") + body], Queue.SYNC)

    def _barrier(self, body: bytes) -> bool:
        """Whether the last service's barriers are all here."""
        configuration = self.installed
        node_id = int.from_bytes(body[:4], "little")
        *ring_id, step = _BARRIER.unpack(body[4:])
        if configuration is None or tuple(ring_id) != configuration.ring_id:
            return False
        self._barriers.add((step, node_id))
        if any((self._step, member) not in self._barriers for member in configuration.members):
            return False
        self._step += 1
        if self._step < SYNCHRONISED_SERVICES:
            self._send_barrier(configuration.ring_id)
        return self._step == SYNCHRONISED_SERVICES


class World:
    """A cluster of ``count`` nodes on one network; ``body`` is the size of the programs' messages, which prices a frame."""

    def __init__(self, count: int, parameters: TotemConfig, costs: Costs, seed: int = 1, body: int = 64) -> None:
        self.kernel = Kernel(seed)
        self.costs = costs
        small = body < SMALL_BODY
        self.frame_out = costs.small_frame_out if small else costs.large_frame_out
        self.frame_in = costs.small_frame_in if small else costs.large_frame_in
        self.hosts: dict[int, Host] = {}
        for node_id in range(1, count + 1):
            self.hosts[node_id] = Host(self, node_id, parameters)
        self.network = Network(self.kernel, tuple(self.hosts), WIRE, self._arrive, spread=(1.0, 1.0))

    def _arrive(self, node_id: int, buffer: bytes, segment_size: int, sender: int) -> None:
        self.hosts[node_id].arrive(buffer, segment_size, sender)

    def power_on(self, within: float) -> None:
        """Every node starts at a moment of its own within so many seconds."""
        for host in self.hosts.values():
            self.kernel.after(self.kernel.random.random() * within, host.start)

    def living(self) -> list[Host]:
        """The nodes that have started and not failed."""
        return [host for host in self.hosts.values() if host.alive]

    def whole(self) -> bool:
        """Whether all nodes that are not lost have started and serve in one configuration that has them all."""
        living = [host for host in self.hosts.values() if not host.lost]
        members = tuple(host.node_id for host in living)
        rings = {host.installed.ring_id for host in living if host.installed}
        return len(rings) == 1 and all(
            host.installed is not None and host.installed.members == members and host.synchronised_at <= self.kernel.now
            for host in living
        )

    def run_until_whole(self, limit: float, step: float) -> bool:
        """Let time pass in steps of ``step`` seconds until the cluster is whole; False if it is not after ``limit``."""
        end = self.kernel.now + limit
        while not self.whole():
            if self.kernel.now >= end:
                return False
            self.kernel.run_until(self.kernel.now + step)
        return True

    def served_since(self) -> float:
        """When the last living node was synchronised."""
        return max(host.synchronised_at for host in self.living())
