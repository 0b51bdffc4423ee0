"""A simulated node: the daemon's driver on a virtual network, with a disk that survives crashes.

A crash can occur between any two outputs of a step. The ring's user is either ``Bare`` or the executive with its engines.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from enum import Enum
from functools import partial
from math import inf

from corosyncd.executive.driver import Driver
from corosyncd.executive.node_list_change import NodeListChange
from corosyncd.log.event import LogEvent
from corosyncd.totem.events import (
    Configuration,
    ConfigurationKind,
    Multicast,
    Output,
    PacketLoss,
    StoreRingSequence,
    Unicast,
    Withheld,
)
from corosyncd.totem.protections.node_list import contradictions
from corosyncd.totem.ring import Ring
from corosyncd.totem.wire import FrameType
from corosyncd.transport.datagrams import RECEIVE_BATCH, ends_with_token
from corosyncsim.kernel import Kernel
from corosyncsim.model.inspector import Inspector
from corosyncsim.model.knet import KnetLinks
from corosyncsim.model.recorder import Recorder
from corosyncsim.model.ring_user import RefusalObserver, RingCore, RingUser
from corosyncsim.model.socket_buffer import SocketBuffer
from corosyncsim.network import FRAME_TYPE_OFFSET, Network
from corosyncsim.plan.listing import Listing
from corosyncsim.record.process import Process


class Power(Enum):
    """Whether the node's process exists and is scheduled."""

    DOWN = "down"
    UP = "up"
    PAUSED = "paused"


class _Crashed(Exception):
    """Unwinds the driver of a node that has crashed in the middle of a step."""


MakeCore = Callable[[int, int, float], RingCore]
"""Creates a core from the node id, the stored ring sequence number and the current time."""
MakeRingUser = Callable[["SimulatedNode", RingCore], RingUser]
"""Creates the layer above the ring each time a node starts."""
MakeLinks = Callable[["SimulatedNode"], KnetLinks | None]
"""Creates the knet links each time a node starts, or returns None if the run does not use knet."""


class SimulatedNode:
    """One node of the cluster. The object persists across restarts."""

    def __init__(
        self,
        kernel: Kernel,
        network: Network,
        recorder: Recorder,
        node_id: int,
        make_core: MakeCore,
        make_upper: MakeRingUser,
        make_links: MakeLinks,
        inspector: Inspector,
        pause_limit: float,
        listing: Listing,
    ) -> None:
        self.node_id = node_id
        """The host number, which is also the node's id in the correct node list."""
        self.listing = listing
        """The active node list."""
        self._hosts = dict(listing.hosts)
        """The host of every node id that has been listed."""
        self._node_list: NodeListChange | None = None
        self.power = Power.DOWN
        self.process = Process(node_id, 0)
        """The current incarnation, or the last one if the node is down."""
        self.storage_losses = 0
        self.stored_sequence = 0
        self.step_cost = 0.0
        self.control_frames: Counter[int] = Counter()
        """The number of tokens, hold cancels and health frames for each node id; 0 stands for all nodes."""
        self.core: RingCore | None = None
        self.upper: RingUser | None = None
        self.links: KnetLinks | None = None
        self.configuration: Configuration | None = None
        self._kernel = kernel
        self._network = network
        self._recorder = recorder
        self._make_core = make_core
        self._make_upper = make_upper
        self._make_links = make_links
        self._inspector = inspector
        self._pause_limit = pause_limit
        self._driver: Driver | None = None
        self._announce_exit: Callable[[], None] | None = None
        self._ring_due = self._other_due = inf
        self._sockets = SocketBuffer()
        self._paused_at = 0.0
        self._paused_at_local = 0.0
        """The start of the pause on the node's own clock."""
        self._busy_until = 0.0
        self._serving = False
        self._armed: float | None = None
        self.clock_ahead = 0.0
        self.on_host_down: Callable[[], None] = lambda: None
        """Called when the host loses power, even if its daemon is not running."""
        self.host_up = True
        self._rebuilding = 0
        self._refusals: list[tuple[int, int, int]] = []
        self._crash_after: int | None = None

    @property
    def busy_until(self) -> float:
        """When the simulated CPU is next free."""
        return self._busy_until

    @property
    def incarnation(self) -> int:
        """The number of times that the node has started."""
        return self.process.incarnation

    # Fault injection.

    def start(self) -> None:
        """Start a new incarnation from the state on disk. Does nothing unless the node is down."""
        if self.power is not Power.DOWN:
            return
        self.process = Process(self.node_id, self.incarnation + 1)
        self.power = Power.UP
        self.host_up = True
        self._busy_until = 0.0
        self._recorder.started(self.process, self.storage_losses)
        self.core = self._make_core(self.node_id, self.stored_sequence, self.now())
        self.links = self._make_links(self)
        self.upper = self._make_upper(self, self.core)
        if isinstance(self.core, Ring):
            self._node_list = NodeListChange(self.core, self.listing.addresses(), self._set_peers, lambda _nodes: True)
        self._driver = Driver(self.core, self.upper, self, self.upper.key_change, self._node_list)
        self._driver.tap = self._record if self._recorder.checks_packets else None
        self.upper.start(self.now())
        self.step()

    def start_ring(self) -> None:
        """Start the membership protocol, and process any datagrams already queued in the socket."""
        if self._driver is not None:
            self._driver.start_ring(self.now())
            self.wake()

    def crash(self) -> None:
        """Kill the daemon, losing its memory. The fork server survives to send the exit notice."""
        self.stop("crashes")

    def crash_during_step(self, outputs: int | None) -> None:
        """Crash after ``outputs`` more outputs of the core, possibly in the middle of a step. None cancels the crash."""
        if self.power is not Power.DOWN:
            self._crash_after = outputs

    def lose_storage(self) -> None:
        """Erase the stored ring sequence number. Does nothing unless the node is down."""
        if self.power is Power.DOWN:
            self.stored_sequence = 0
            self.storage_losses += 1
            self._recorder.note(self.process, "has lost its stored ring sequence")

    def host_down(self) -> None:
        """Power off the host, which then sends no ICMP errors until the node restarts."""
        if self.power is not Power.DOWN:
            self._end("goes down with its machine", machine=True)
        self.host_up = False
        self.on_host_down()

    def close_socket(self) -> None:
        """Close the running daemon's socket, as happens briefly while it rebinds."""
        self._rebuilding += 1

    def open_socket(self) -> None:
        """Undo one ``close_socket``."""
        self._rebuilding -= 1

    def leave(self) -> None:
        """Shut down cleanly, notifying the other members."""
        if self.power is Power.UP and self.upper is not None:
            self.upper.leave(self.now())
            self.step()

    def stop(self, how: str) -> None:
        """End this incarnation, first sending its exit notice if it has one."""
        if self.core is None:
            return
        if self._announce_exit is not None and self.core.exit_notice():
            self._announce_exit()
        self._end(how)

    def pause(self) -> None:
        """Suspend the process. Datagrams queue in its sockets until they are full."""
        if self.power is Power.UP:
            self.power = Power.PAUSED
            self._paused_at, self._paused_at_local = self._kernel.now, self.now()
            self._recorder.note(self.process, "pauses")

    def resume(self) -> None:
        """Resume a suspended process."""
        if self.power is not Power.PAUSED or self.core is None:
            return
        self.power = Power.UP
        self._recorder.resumed(self.process, self._paused_at)
        self._missed(self.now() - self._paused_at_local)

    def jump_clock(self, seconds: float) -> None:
        """Move this node's clock forward, as can happen to a monotonic clock when a machine is migrated or suspended."""
        self.clock_ahead += seconds
        self._recorder.clock_jumped(self.process, self.clock_ahead)
        self._recorder.note(self.process, f"has a clock that jumps {seconds:.3f} s ahead")
        if self.power is Power.UP and self.core is not None:
            self._armed = None
            self._missed(seconds)

    def _missed(self, gap: float) -> None:
        """Catch up after the node did not run for ``gap`` seconds on its own clock."""
        self._recorder.missed(self.process, gap)
        if gap > self._pause_limit and self._listening:
            self._recorder.caught_up(self.process)
            self._drive(lambda driver, now: driver.resume(gap, now), self.now())
        self._serve()
        while self._refusals and self.power is Power.UP:
            self.refused(*self._refusals.pop(0))

    def now(self) -> float:
        """Return the time on this node's clock."""
        return self._kernel.now + self.clock_ahead

    def reload(self, listing: Listing) -> None:
        """Reload the node list, by the daemon's rules."""
        if self._node_list is None:
            return
        if refused := contradictions(self._node_list.addresses, listing.addresses(), self._node_list.ring.members):
            self._recorder.note(self.process, f"does not take the node list: {refused[0]}")
            return
        self._hosts.update(listing.hosts)
        self._node_list.replace(listing.addresses(), self.now())
        self.step()

    def _set_peers(self, addresses: Mapping[int, str]) -> None:
        self.listing = Listing({node: self._hosts[node] for node in addresses})

    def force_gather(self) -> None:
        """Re-form the ring, as the executive does after restarting an engine."""
        if self.power is Power.UP and self.core is not None:
            self.core.force_gather(self.now())
            self.step()

    def _end(self, how: str, *, machine: bool = False) -> None:
        self.power = Power.DOWN
        self.core = None
        self.links = None
        self.configuration = None
        self._crash_after = None
        self._armed = None
        self._sockets.clear()
        self._driver = self._node_list = self._announce_exit = None
        upper, self.upper = self.upper, None
        if upper is not None:
            upper.end(machine=machine)
        self._refusals.clear()
        self._recorder.failed(self.process, how)

    # Scheduling, which replaces the daemon's event loop.

    @property
    def _listening(self) -> bool:
        return self._driver is not None and self._driver.started

    @property
    def has_unread_datagrams(self) -> bool:
        """Whether any datagrams are queued in the sockets."""
        return self._sockets.waiting > 0

    def port_closed(self) -> bool:
        """Return whether this host replies to datagrams with "port unreachable"."""
        return self.host_up and (self.power is Power.DOWN or self._rebuilding > 0)

    def refused(self, peer: int, offender: int, link: int = 0) -> None:
        """Handle an ICMP error for a datagram sent to ``peer``."""
        if self.power is Power.PAUSED:
            self._refusals.append((peer, offender, link))
        elif self.core is not None:
            self._recorder.refused(self.process, peer, offender)
            for node in [peer] if self.links is None else self.links.refused(link, peer, offender):
                if isinstance(self.core, RefusalObserver):
                    self.core.port_refused(node, self.now())
                self.core.count_refusals(1)
            self.step()

    def arrive(self, buffer: bytes, segment_size: int, sender: int, link: int = 0) -> None:
        """Queue a datagram, or a train of equal-sized datagrams, from the host ``sender``."""
        source = self.listing.owner(sender)
        driver, now, with_knet = self._driver, self._kernel.now, self.links is not None
        if driver is None or source is None:
            return
        idle = self.power is Power.UP and now >= self._busy_until and not self._sockets.waiting
        if (
            self._sockets.add((buffer, segment_size, sender if with_knet else source, link), with_knet=with_knet)
            and driver.started
        ):
            if idle:
                self._drive(Driver.datagrams_ready, now + self.clock_ahead)
            else:
                self.wake()

    def wake(self) -> None:
        """Schedule the node to process its pending input."""
        if self.power is Power.UP and not self._serving:
            self._serving = True
            self._kernel.at(self._busy_until, self._serve)

    def _serve(self) -> None:
        """Process datagrams, then the ring user's work, then timers, yielding whenever the simulated CPU is busy."""
        self._serving = False
        while self.power is Power.UP and self.upper is not None:
            if self._kernel.now < self._busy_until:
                self.wake()
                return
            if self._sockets.waiting and self._listening:
                self._drive(Driver.datagrams_ready, self.now())
            elif self.upper.has_work():
                self._charge_step()
                self.upper.work(self.now())
                self.step()
            else:
                self._expire()
                return

    def _charge_step(self) -> None:
        """Occupy the simulated CPU for one datagram or one piece of the ring user's work."""
        self._busy_until = max(self._busy_until, self._kernel.now) + self.step_cost
        if self.step_cost:
            self._recorder.deadlines.busy(self.node_id, self._busy_until + self.clock_ahead)

    def _expire(self) -> None:
        """Run the timers that are due, unless input is still pending."""
        if self.power is not Power.UP or self.core is None or self.upper is None:
            return
        now = self._kernel.now
        if now < self._busy_until or (self._sockets.waiting and self._listening) or self.upper.has_work():
            self.wake()
            return
        # Use the same expression as ``_schedule``, or rounding could leave the timer just short of its deadline.
        if self._other_due - self.clock_ahead <= now:
            self._drive(Driver.timer_expired, max(self._other_due, self.now()))
        elif self._ring_due - self.clock_ahead <= now:
            self._drive(Driver.ring_ready, max(self._ring_due, self.now()))
        else:
            self._schedule()

    def _timer(self, incarnation: int, armed: float) -> None:
        if incarnation == self.incarnation and armed == self._armed:
            self._armed = None
            self._expire()

    def _schedule(self) -> None:
        """Arm a wake-up for the earliest timer. If a timer is postponed, the old wake-up fires and re-arms."""
        due = (self._ring_due if self._ring_due < self._other_due else self._other_due) - self.clock_ahead
        if due < (inf if self._armed is None else self._armed):
            self._armed = max(due, self._kernel.now)
            self._kernel.at(self._armed, self._timer, self.incarnation, self._armed)

    def step(self) -> None:
        """Process the outputs of the core and its user until none remain."""
        self._drive(Driver.step, self.now())

    def _drive(self, handle: Callable[[Driver, float], None], now: float) -> None:
        if self._driver is not None:
            try:
                handle(self._driver, now)
            except _Crashed:
                pass

    def _crash_point(self) -> None:
        if self._crash_after == 0:
            self._end("crashes in the middle of a step")
        if self._driver is None:
            raise _Crashed
        if self._crash_after is not None:
            self._crash_after -= 1

    def _record(self, output: Output) -> None:
        """Record an output. Frames count as sent now, because peers cannot tell a crash before transmission from packet loss."""
        if type(output) is Unicast:
            self._recorder.unicast(self.process, output.node_id, output.frame)
        elif isinstance(output, (Multicast, Withheld)) and self.upper is not None:
            self._recorder.multicast(self.process, output.frames, self.upper.synchronising)
        else:
            self._crash_point()

    # The NodeIO interface, which the driver calls.

    def receive(self) -> list[tuple[bytes, int, int]]:
        received: list[tuple[bytes, int, int]] = []
        sockets = self._sockets
        for _ in range(RECEIVE_BATCH if sockets.waiting > RECEIVE_BATCH else sockets.waiting):
            buffer, segment_size, source, link = sockets.take()
            if self.step_cost:
                self._charge_step()
            if self.links is None:
                received.append((buffer, segment_size, source))
            else:
                for frame, node in self.links.receive(link, buffer, segment_size, source):
                    received.append((frame, 0, node))
            if sockets.waiting and received and ends_with_token(*received[-1][:2]):
                break
        for buffer, segment_size, _source in received if self._recorder.checks_packets else ():
            self._recorder.read(self.process, buffer, segment_size or len(buffer))
        return received

    def send(self, frames: list[bytes], target: int, token: bytes | None) -> None:
        self._crash_point()
        self.control_frames[target] += token is not None
        for frame in frames:
            self.control_frames[0] += frame[FRAME_TYPE_OFFSET] == FrameType.TOKEN_HOLD_CANCEL
        if self.links is not None:
            self.links.send(frames, target, token)
            return
        if frames:
            self._network.multicast(self.node_id, frames, self.listing.hosts.values())
        if token is not None:
            if frames:
                self._crash_point()
            self._network.unicast(self.node_id, self.listing.hosts.get(target, 0), token)

    def transport_timer(self) -> float:
        return inf if self.links is None else self.links.next_timer

    def handle_transport_timer(self, now: float) -> None:
        if self.links is not None:
            if isinstance(self.core, Ring):
                self.core.check_losses(self.links.knet.losses, now)
            self.links.handle_timer(now)

    def poll_engines(self, now: float) -> bool:
        upper = self.upper
        if upper is None or upper.synchronising or not upper.has_work():
            return False
        upper.work(now)
        return True

    def run_actions(self, now: float) -> None:
        if self.upper is None:
            raise _Crashed
        self.upper.run_actions()

    def ring_event(self, output: Output, now: float) -> None:
        match output:
            case Configuration():
                self._recorder.installed(self.process, output)
                if output.kind is ConfigurationKind.REGULAR:
                    self.configuration = output
            case PacketLoss(persistent, spacing) if self.links is not None:
                self.links.knet.packet_loss(persistent, now, spacing)
                self._inspector.knet_changed(self.links.knet)
            case StoreRingSequence(sequence=sequence):
                self.stored_sequence = sequence
                self._recorder.note(self.process, f"stores ring sequence {sequence:x}")
            case LogEvent():
                self._recorder.logged(self.process, output)

    def prepare_exit_notice(self, frame: bytes) -> None:
        if not frame:
            self._announce_exit = None
        elif self.links is None:
            self._announce_exit = partial(self._network.multicast, self.node_id, [frame], self.listing.hosts.values())
        else:
            self._announce_exit = self.links.prepare_exit_notice(frame)
            self._inspector.knet_changed(self.links.knet)

    def arm(self, ring_due: float, due: float, now: float) -> None:
        if self.core is not None and self._recorder.checks_packets:
            self._inspector.stepped(self.process, self.core)
        if self.links is not None and self.links.knet.notices:
            self._recorder.links_changed(self.process, self.links)
        if ring_due <= now:
            self._ring_due, self._other_due = ring_due, due
        else:
            self._ring_due, self._other_due = inf, ring_due if ring_due < due else due
        self._schedule()
