"""The order of a node's steps, shared by the daemon and the simulator.

The driver moves data between the ring, its user (the executive) and the outside world. It performs no I/O and reads no clock:
the daemon supplies sockets and an event loop, the simulator a virtual network and virtual time.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Final

from corosyncd.executive.actions import Action
from corosyncd.executive.driver_ports import DrivenRing, NodeIO, RingUser
from corosyncd.executive.executive import Executive
from corosyncd.executive.node_list_change import NodeListChange
from corosyncd.link.messages import ToEngine
from corosyncd.totem.events import (
    Configuration,
    ConfigurationKind,
    Deliver,
    Multicast,
    Output,
    RingId,
    StoreRingSequence,
    Unicast,
)

if TYPE_CHECKING:
    from corosyncd.executive.key_change import CryptoKeyChange

DRAIN_READ_LIMIT: Final = 64
"""Maximum number of reads before an expired timer is handled even though datagrams keep arriving."""
FEW_FRAMES: Final = 2
"""If a token visit produces at most this many frames, their messages are delivered locally before the frames are sent."""


class Driver:
    """Runs one node. Each public method handles one kind of input and all the work that it triggers."""

    def __init__(
        self,
        ring: DrivenRing,
        user: RingUser,
        io: NodeIO,
        key_change: CryptoKeyChange | None = None,
        node_list: NodeListChange | None = None,
    ) -> None:
        """Datagrams stay in the sockets until ``start_ring``."""
        self.started = False
        self.tap: Callable[[Output], None] | None = None
        """Observes every output in the ring's order, before it takes effect."""
        self._ring = ring
        self._user = user
        self._io = io
        self._key_change = key_change
        self._node_list = node_list
        if key_change is not None:
            key_change.on_complete = self.prepare_exit_notice

    def start_ring(self, now: float) -> None:
        """Start looking for other nodes. The caller must schedule ``timer_expired``."""
        self.started = True
        self._ring.start(now)

    def datagrams_ready(self, now: float) -> None:
        """Handle waiting datagrams. Engines are polled first, so that their messages can be sent on this token visit."""
        polled = self._io.poll_engines(now)
        self._receive(now)
        if self._drain_ring(now) or polled or self._user.watches_ring:
            self._run_user(now)
        else:
            self._arm(now)  # The ring only forwarded a token, so there is nothing to dispatch.

    def ring_ready(self, now: float) -> None:
        """Continue with work that the ring had deferred."""
        self._receive(now)
        self._ring.handle_timer(now)
        self.step(now)

    def timer_expired(self, now: float) -> None:
        """Handle the timers that are due."""
        self._drain_sockets(now)
        due = self._ring.next_timer()
        if due is not None and due <= now:
            self._io.poll_engines(now)  # Pacing has delayed the token so that it can carry the engines' messages.
            self._ring.handle_timer(now)
        if self._user.next_timer() <= now:
            self._user.handle_timer(now)
        if self._node_list is not None and self._node_list.due <= now:
            self._node_list.handle_timer(now)
        if self.started and self._io.transport_timer() <= now:
            self._io.handle_transport_timer(now)
            # The key change needs no timer of its own, since knet's heartbeat timer fires often enough.
            if self._key_change is not None:
                self._key_change.handle_timer(now)
        self.step(now)

    def resume(self, gap: float, now: float) -> None:
        """Catch up after the process did not run for ``gap`` seconds."""
        self._ring.resume_after_pause(gap, now, lambda: self._drain_sockets(now))
        self.step(now)

    def step(self, now: float) -> None:
        """Carry out the pending work of the ring and its user. Call this after giving either of them any other input."""
        self._drain_ring(now)
        self._run_user(now)

    def prepare_exit_notice(self) -> None:
        """Renew the exit notice after a change of ring, links or key."""
        self._io.prepare_exit_notice(self._ring.exit_notice() if self.started else b"")

    def _receive(self, now: float) -> bool:
        if not self.started:
            return False
        received = self._io.receive()
        for content, segment, source in received:
            self._ring.receive(content, segment, now, source)
        return bool(received)

    def _drain_sockets(self, now: float) -> None:
        """Drain the sockets before handling an expired timer, since the awaited token may already have arrived."""
        for _ in range(DRAIN_READ_LIMIT):
            if not self._receive(now):
                break
            self.step(now)

    def _drain_ring(self, now: float) -> bool:
        """Carry out the ring's outputs, and return whether there were any besides a token."""
        any_output = False
        while outputs := self._ring.outputs():
            first, last = outputs[0], outputs[-1]
            if len(outputs) == 1 and type(first) is Unicast:
                self._observe(first)
                self._io.send([], first.node_id, first.frame)
                continue
            any_output = True
            if len(outputs) == 2 and type(first) is Multicast and type(last) is Unicast:
                self._finish_visit(first, last, now)
            else:
                self._carry_out(outputs, now)
        return any_output

    def _finish_visit(self, data: Multicast, token: Unicast, now: float) -> None:
        self._observe(data)
        self._observe(token)
        if len(data.frames) <= FEW_FRAMES and not self._user.sends_first:
            # Deliver locally before sending. A send wakes the next node's process, which on a shared host would take the CPU
            # while a local client waits.
            self._carry_out(self._ring.deliveries(), now)
            self._io.run_actions(now)
        self._io.send(data.frames, token.node_id, token.frame)

    def _carry_out(self, outputs: list[Output], now: float) -> None:
        frames: list[bytes] = []
        for output in outputs:
            self._observe(output)
            if type(output) is Multicast:
                frames += output.frames
            elif type(output) is Unicast:
                self._io.send(frames, output.node_id, output.frame)
                frames = []
            else:
                if frames:
                    self._io.send(frames, 0, None)
                    frames = []
                self._handle_event(output, now)
        if frames:
            self._io.send(frames, 0, None)

    def _handle_event(self, output: Output, now: float) -> None:
        if isinstance(output, Deliver):
            self._user.deliver(output.messages, now)
            return
        self._io.ring_event(output, now)
        if isinstance(output, Configuration):
            self._user.configuration(output, now)
            if output.kind is ConfigurationKind.REGULAR:
                self.prepare_exit_notice()  # The notice depends on the membership.
        elif isinstance(output, StoreRingSequence):
            self.prepare_exit_notice()

    def _observe(self, output: Output) -> None:
        if self.tap is not None:
            self.tap(output)

    def _run_user(self, now: float) -> None:
        self._user.ring_advanced(now)
        self._io.run_actions(now)
        self._arm(now)

    def _arm(self, now: float) -> None:
        due = self._user.next_timer()
        if self.started:
            due = min(due, self._io.transport_timer())
        if self._node_list is not None:
            due = min(due, self._node_list.due)
        ring_due = self._ring.next_timer()
        self._io.arm(inf if ring_due is None else ring_due, due, now)


def dispatch(
    executive: Executive, act: Callable[[Action], None], send: Callable[[str, list[tuple[RingId, ToEngine]]], None]
) -> None:
    """Carry out the executive's actions and hand its messages to the engines, until nothing is pending."""
    while True:
        pending = executive.actions()
        for action in pending:
            act(action)
        for engine in executive.engines.values():
            if engine.pending_messages:
                messages, engine.pending_messages = engine.pending_messages, []
                send(engine.name, messages)
        if not pending:
            return
