"""One node's Totem single-ring state machine: takes frames and the time, returns outputs and the next deadline.

``TRANSITIONS`` maps each frame type and state to its handler. Source: Amir et al., "The Totem Single-Ring Ordering and
Membership Protocol" (ACM TOCS 13(4), 1995); docs/protocol/totem.md §3.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from corosyncd.log.api import Logger
from corosyncd.ping_loss import NO_LOSS, Loss, Watch
from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import GatherReason, Group, Output, Queue, RingId
from corosyncd.totem.protections.view import PairStatus, QuarantineStatus
from corosyncd.totem.sequence import precedes
from corosyncd.totem.srp import commit, gather, mcast, operational, pause
from corosyncd.totem.srp.state import RingState, State
from corosyncd.totem.srp.timers import STOPPED
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import (
    HEADER,
    SIGNATURES,
    FrameType,
    MalformedFrame,
    Reason,
    encode_memb_join,
    exit_notice,
    header_fault,
)

__all__ = ["Ring", "State"]

TYPE_OFFSET: Final = HEADER.offsets["type"]
MEMBERSHIP_TYPES: Final = frozenset(bytes((kind,)) for kind in (FrameType.MEMB_JOIN, FrameType.MERGE_DETECT))
PAUSE_FRACTION: Final = 0.2
"""A pause longer than this fraction of the token timeout makes the driver call ``resume_after_pause``."""

Handler = Callable[[RingState, bytes, bool, float], None]

TRANSITIONS: Final[dict[FrameType, tuple[Handler, Handler, Handler, Handler]]] = {
    # in OPERATIONAL, GATHER, COMMIT, RECOVERY
    FrameType.ORF_TOKEN: (
        operational.token,
        operational.token_discarded,
        operational.token_discarded,
        operational.token,
    ),
    FrameType.MCAST: (
        mcast.mcast_operational,
        mcast.mcast_gather,
        mcast.mcast_commit,
        mcast.mcast_recovery,
    ),
    FrameType.MERGE_DETECT: (
        gather.merge_detect,
        gather.merge_detect,
        gather.ignore_merge_detect,
        gather.ignore_merge_detect,
    ),
    FrameType.MEMB_JOIN: (
        gather.join_operational,
        gather.join_gather,
        gather.join_forming,
        gather.join_forming,
    ),
    FrameType.COMMIT_TOKEN: (
        commit.commit_token_operational,
        commit.commit_token_gather,
        commit.commit_token_commit,
        commit.commit_token_recovery,
    ),
    FrameType.TOKEN_HOLD_CANCEL: (
        operational.hold_cancel,
        operational.hold_cancel,
        operational.hold_cancel,
        operational.hold_cancel,
    ),
}

_HANDLERS: Final[tuple[dict[bytes, tuple[Handler, bool]], ...]] = tuple(
    {signature: (TRANSITIONS[kind][state], swapped) for signature, (kind, swapped) in SIGNATURES.items()} for state in State
)
"""``TRANSITIONS`` by state and by the first four bytes of a frame."""


class Ring:
    """The protocol core of one node. Network input never causes a method to raise."""

    __slots__ = ("_deliver_later", "_nodes", "_now", "_silent", "_state")

    def __init__(self, node_id: int, config: TotemConfig, stored_sequence: int, now: float, *, fragmenting: bool = False) -> None:
        """Create the core. ``stored_sequence`` is the last ``StoreRingSequence`` of a previous run, or 0.

        ``fragmenting`` means that the transport fits frames to the path MTU, so lost frames do not indicate an MTU problem.
        """
        self._state = RingState(node_id, config, stored_sequence, now, fragmenting)
        self._now = now
        self._nodes: Mapping[int, str] = {}
        self._silent = False
        self._deliver_later = False
        """Whether deliveries are deferred to the next ``outputs`` call, so that the token is sent first."""

    # Interface for the driver

    def start(self, now: float) -> None:
        """Start the protocol by entering GATHER."""
        self._now = now
        gather.enter_gather(self._state, GatherReason.INTERFACE_CHANGE, now)

    def receive(self, buffer: bytes | memoryview, segment_size: int, now: float, source: int = 0) -> None:
        """Process consecutive datagrams of ``segment_size`` bytes each (the last may be shorter); 0 means a single datagram.

        ``source`` is the id that the node list gives for the source address, or 0 if unknown.
        """
        self._begin(now)
        misnamed = self._state.protections.receive_from(source)
        train = buffer if isinstance(buffer, bytes) else bytes(buffer)
        size = len(train)
        if segment_size <= 0 or segment_size >= size:
            self._datagram(train, misnamed, now)
        else:
            start = 0 if misnamed or self._silent else mcast.take_train(self._state, train, segment_size)
            while start < size:
                self._datagram(train[start : start + segment_size], misnamed, now)
                start += segment_size
        if self._state.effects.has_output:
            self._deliver_later = True
        else:
            self._end()

    def count_refusals(self, count: int) -> None:
        """Count "port unreachable" errors. ICMP never changes the membership: a firewall or a forger can send it."""
        self._state.statistics.port_refused += count

    def check_losses(self, measure: Callable[[Watch, float], Mapping[int, Loss]], now: float) -> None:
        """Carry or quarantine lossy nodes. Call this several times per second if the transport measures loss."""
        if self._silent:
            return
        self._begin(now)
        state = self._state
        view, protections = state.view(), state.protections
        watch = protections.watch(view, view.operational and state.packer.in_use is not Queue.SYNC, now)
        losses = measure(watch, now)
        gather.regather(state, protections.check_losses(view, losses, state.exempt(), now), now)
        successor = state.token.successor
        state.traffic.pings_measured(losses.get(successor, NO_LOSS).losing, successor in watch.carried)
        state.token.repeat(state.memb_state is State.COMMIT and protections.awaits_lossy_node(view, now), now)
        self._end()

    def handle_timer(self, now: float) -> None:
        """Process looped-back frames, expire timers and resume a paused delivery."""
        self._begin(now)
        state = self._state
        state.protections.receive_from(0)
        loopback = state.effects.loopback
        # Process only the frames queued now, so that the driver polls its sockets before the frames that they generate are
        # processed.
        for _ in range(len(loopback)):
            self._frame(loopback.popleft(), now)
        state.set_drop_joins(False)
        if state.nearest() <= now and not self._silent:
            _expire(state, now)
        self._end()

    def next_timer(self) -> float | None:
        """Return when ``handle_timer`` is next due, possibly in the past; None after a leave or with no timer running."""
        state = self._state
        if self._silent:
            return None
        if state.effects.loopback or state.drop_joins or self._deliver_later:
            return self._now
        # With nothing left to deliver, the next step resumes the delivery soon enough. That saves a wake-up for each barrier.
        if state.delivery.due and (state.delivery.installing or state.queue.high_delivered != state.queue.aru):
            return self._now
        nearest = state.nearest()
        return None if nearest == STOPPED else nearest

    def outputs(self) -> list[Output]:
        """Return the pending outputs in order. Call this repeatedly until it returns an empty list.

        An outgoing token is returned before the received messages are reassembled; otherwise every node's unpacking time would
        add to each rotation. Handle the outputs before the next step, since a delivery may require a call to
        ``synchronization_complete``.
        """
        state = self._state
        outputs = state.effects.drain()
        if not outputs and self._deliver_later:
            outputs = self.deliveries()
        if state.delivery.stopped:
            state.delivery.outputs_taken()
        return outputs

    def deliveries(self) -> list[Output]:
        """Return the deliveries that the last ``outputs`` call deferred."""
        if not self._deliver_later:
            return []
        self._deliver_later = False
        self._end()
        return self._state.effects.drain()

    def resume_after_pause(self, gap: float, now: float, drain: Callable[[], None]) -> None:
        """Resume after the driver was paused for ``gap`` seconds. ``drain`` must receive and handle the queued datagrams."""
        self._now = now
        pause.resume(self._state, gap, now)
        drain()
        self.handle_timer(now)

    # Interface for the executive

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = Queue.NORMAL, tag: int = 0) -> None:
        """Queue message bodies, without group headers. Raises ValueError if one exceeds 1 MiB or the queue is full."""
        state = self._state
        state.packer.submit(group, messages, queue, tag)
        state.traffic.submitted(len(messages))
        if not self._silent:
            operational.want_token(state)

    def deliver_runs(self) -> None:
        """From now on, deliver consecutive small messages together, as ``Group.RUN``."""
        self._state.delivery.deliver_runs()

    def withdraw(self, tag: int) -> int:
        """Drop the entirely unsent messages with this tag from both queues; return how many."""
        return self._state.packer.withdraw(tag)

    def queued_bytes(self, tag: int, queue: Queue = Queue.NORMAL) -> int:
        """Return the queued body bytes with this tag, counting a partly sent message in full."""
        return self._state.packer.queued_bytes(tag, queue)

    def synchronization_complete(self) -> None:
        """Switch back to the NORMAL queue and assembly set after the last barrier.

        Call this while handling the ``Deliver`` with that barrier, so that all nodes switch at the same point in the total
        order.
        """
        state = self._state
        state.delivery.synchronization_complete()
        if not state.delivery.installing:  # Otherwise this was the previous ring's round.
            state.protections.synchronized(state.membership.members)
        if state.packer.backlog() and not self._silent:
            operational.want_token(state)

    def leave(self, now: float) -> None:
        """Send a leave and stop the protocol."""
        state = self._state
        if not self._silent:
            gather.send_leave(state)
        self._now = now
        self._silent = True
        state.effects.loopback.clear()

    def exit_notice(self) -> bytes:
        """Return the frame to send on this node's behalf if its daemon dies now; empty if none should be sent."""
        state = self._state
        if self._silent or not state.protections.announces_exit(state.config):
            return b""
        return encode_memb_join(exit_notice(sender=state.node_id, ring_seq=state.ring_id.sequence))

    def force_gather(self, now: float) -> None:
        """Re-form the ring with the same members. Does nothing while a ring is already being formed."""
        self._now = now
        if self._state.memb_state is State.OPERATIONAL and not self._silent:
            operational.request_gather(self._state, now)

    def set_majority(self, votes: Mapping[int, int], needed: int, now: float, fewest: int = 0, quorate: bool = False) -> None:
        """Set the votes on which the quarantine and the merge wait depend. ``Majority`` describes the arguments."""
        self._state.protections.set_votes(votes, needed, fewest, quorate, self._nodes)
        self._review(now)

    def release(self, node: int, now: float) -> None:
        """Release a node from quarantine."""
        self._now = now
        self._state.protections.release(self._state.view(), node, now)

    def _review(self, now: float) -> None:
        self._now = now
        if self._state.memb_state is State.OPERATIONAL:  # In other states, the gather reviews the quarantined nodes itself.
            self._state.protections.review(self.members, now)

    def set_nodes(self, addresses: Mapping[int, str], now: float) -> None:
        """Set the node list, mapping ids to addresses and including this node. Until the first call, any node may join."""
        self._now = now
        state, self._nodes = self._state, dict(addresses)
        needs_ring = state.protections.set_nodes(addresses, state.config.nodelist_check)
        if needs_ring and state.memb_state is State.OPERATIONAL and not self._silent:
            gather.enter_gather(state, GatherReason.INTERFACE_CHANGE, now)

    def set_parameters(self, config: TotemConfig) -> None:
        """Apply new parameters, except for the net MTU, which is fixed at startup."""
        state = self._state
        previous = state.config
        state.configure(replace(config, net_mtu=previous.net_mtu))
        if config.nodelist_check != previous.nodelist_check:
            self.set_nodes(self._nodes, self._now)
        state.protections.configure(config, self._now)
        self._review(self._now)

    @property
    def token_delay(self) -> float:
        """The throttle: seconds by which forwarding the token is delayed; see ``srp.token``."""
        return self._state.token.delay

    @token_delay.setter
    def token_delay(self, seconds: float) -> None:
        self._state.token.throttle(seconds)

    @property
    def logger(self) -> Logger:
        """A logger whose events appear among the ring's outputs."""
        return self._state.effects.logger

    # Status properties

    @property
    def node_id(self) -> int:
        """This node's id."""
        return self._state.node_id

    @property
    def state(self) -> State:
        """The membership protocol's current state."""
        return self._state.memb_state

    @property
    def rotating(self) -> bool:
        """Whether the token is circulating among several nodes, rather than being held on an idle ring."""
        state = self._state
        return state.memb_state is State.OPERATIONAL and not state.ordering.held and state.token.successor != state.node_id

    @property
    def ring_id(self) -> RingId:
        """The ring that this node belongs to or is forming."""
        return self._state.ring_id

    @property
    def members(self) -> tuple[int, ...]:
        """The members of the installed configuration, ascending; empty before the first."""
        return self._state.membership.members

    @property
    def evicted_by(self) -> frozenset[int]:
        """The nodes that had formed a ring without this one when it first returned after its start."""
        return self._state.evicted_by or frozenset()

    @property
    def config(self) -> TotemConfig:
        """The effective parameters."""
        return self._state.config

    @property
    def statistics(self) -> Statistics:
        """The counters; the same object for the life of the ring."""
        return self._state.statistics

    def broken_pairs(self, now: float) -> list[PairStatus]:
        """Return the known broken pairs and the nodes excluded because of them."""
        return self._state.protections.broken_pairs(now)

    def quarantined(self, now: float) -> list[QuarantineStatus]:
        """Return the nodes that are quarantined or have had a recent fault, including this node."""
        return self._state.protections.statuses(now)

    @property
    def delivered(self) -> int:
        """The sequence number of the last delivered frame."""
        return self._state.queue.high_delivered

    def confirmed(self, place: int, *, everywhere: bool) -> bool:
        """Return whether the token's seq has reached ``place``, which proves that members sent the frames up to that number.

        With ``everywhere``, also require that all members have received those frames.
        """
        state = self._state
        if state.recovery is not None or state.delivery.installing:
            return False
        return not precedes(state.queue.released if everywhere else state.ordering.last_seq, place)

    # Processing of datagrams and timers

    def _begin(self, now: float) -> None:
        self._now = now
        if self._deliver_later:
            self._deliver_later = False
            self._end()
        if self._state.delivery.due:
            self._state.delivery.resume()

    def _end(self) -> None:
        """Deliver messages once per step, after the outgoing frames and the token."""
        state = self._state
        if state.queue.high_delivered != state.queue.aru and state.memb_state is State.OPERATIONAL:
            state.delivery.contiguous(state.queue)

    def _datagram(self, frame: bytes, misnamed: bool, now: float) -> None:
        """Process a datagram. If its sender is ``misnamed``, accept only membership frames: its ring id may equal this ring's."""
        if not misnamed or frame[TYPE_OFFSET : TYPE_OFFSET + 1] in MEMBERSHIP_TYPES:
            self._frame(frame, now)
        else:
            self._state.statistics.drop(Reason.NODE_LIST)

    def _frame(self, frame: bytes, now: float) -> None:
        """Dispatch a frame by the protocol state and its first four bytes."""
        state = self._state
        known = _HANDLERS[state.memb_state].get(frame[:4])
        if known is None:
            reason = header_fault(frame)
            state.statistics.drop(reason)
            state.diagnostics.unreadable(reason, now)
            if reason is Reason.TYPE:
                state.statistics.rx_msg_dropped += 1
            return
        if self._silent:
            return
        handler, swapped = known
        try:
            handler(state, frame, swapped, now)
        except MalformedFrame as fault:
            state.statistics.drop(fault.reason)


def _expire(state: RingState, now: float) -> None:
    """Run the expired timers. Each handler may stop timers that are checked after it."""
    timers = state.timers
    if (deferred := state.token.take_due(now)) is not None:
        operational.visit_deferred(state, deferred, now)
    state.token.send_due(now)
    if state.token.is_late(now):
        operational.token_late(state, now)
    if timers.merge_detect_due(now):
        gather.detect_merge(state)
    if timers.delayed_join_due(now):
        gather.send_join(state)
    if timers.join <= now:
        gather.schedule_join(state, now)
    state.token.warn_if_late(now)
    if state.protections.nearest() <= now:
        gather.regather(state, state.protections.expire(state.view(), now), now)
    if timers.consensus <= now:
        timers.await_consensus(STOPPED)
        gather.expire_consensus(state, GatherReason.CONSENSUS_TIMEOUT, now)
    if state.token.lost_at() <= now:
        gather.lose_token(state, now)
