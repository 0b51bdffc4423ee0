"""Deliberate defects in the ring, at least one per property, which test that the checkers detect violations.

A defect either alters the data that passes between one node's core and its driver, or modifies the core's state. Defects are
selected by name, and only for testing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from struct import pack_into
from typing import Final

from corosyncd.totem.events import (
    Configuration,
    ConfigurationKind,
    Deliver,
    GatherReason,
    Group,
    Multicast,
    Output,
    Queue,
    RingId,
    StoreRingSequence,
    Unicast,
)
from corosyncd.totem.ring import Ring
from corosyncd.totem.srp import gather
from corosyncd.totem.srp.recovery import FULL_ROTATIONS
from corosyncd.totem.srp.state import State
from corosyncsim.model.node import MakeCore
from corosyncsim.model.ring_user import RingCore
from corosyncsim.network import FRAME_TYPE_OFFSET
from corosyncsim.record import wiretap

Messages = list[tuple[int, Group, bytes]]

WARM_UP: Final = 20
"""Number of events that a defect lets through before it acts, so that the ring is fully running."""
_TOKEN_SEQ_OFFSET: Final = 17
_BACKLOG_OFFSET: Final = 41
_ENTRIES_OFFSET: Final = 53
_REQUESTS_OFFSET: Final = 57


class Mutation:
    """Base class for defects. The default hooks change nothing."""

    def output(self, output: Output) -> list[Output]:
        """Return the outputs that the driver receives instead of ``output``."""
        return [output]

    def accepts(self, buffer: bytes) -> bool:
        """Return whether a received buffer reaches the core."""
        return True

    def submits(self) -> bool:
        """Return whether a submitted message reaches the core."""
        return True

    def notices_pauses(self) -> bool:
        """Return whether the core is notified of pauses."""
        return True

    def patch(self, core: RingCore) -> None:
        """Modify the core before it receives a buffer."""

    def refused(self, core: RingCore, node_id: int, now: float) -> None:
        """Modify the core before it is notified that a node's port is closed."""


class Mutated:
    """Wraps a core and applies a mutation to its inputs and outputs."""

    def __init__(self, core: RingCore, mutation: Mutation) -> None:
        self.core = core
        self._mutation = mutation

    @property
    def ring_id(self) -> RingId:
        return self.core.ring_id

    @property
    def members(self) -> Sequence[int]:
        return self.core.members

    def start(self, now: float) -> None:
        self.core.start(now)

    def set_nodes(self, addresses: Mapping[int, str], now: float) -> None:
        self.core.set_nodes(addresses, now)

    def receive(self, buffer: bytes, segment_size: int, now: float, source: int = 0) -> None:
        if self._mutation.accepts(buffer):
            self._mutation.patch(self.core)
            self.core.receive(buffer, segment_size, now, source)

    def handle_timer(self, now: float) -> None:
        self.core.handle_timer(now)

    def next_timer(self) -> float | None:
        return self.core.next_timer()

    def outputs(self) -> list[Output]:
        """Return the core's outputs, as altered by the mutation."""
        return [distorted for output in self.core.outputs() for distorted in self._mutation.output(output)]

    @property
    def token_delay(self) -> float:
        return self.core.token_delay

    @token_delay.setter
    def token_delay(self, seconds: float) -> None:
        self.core.token_delay = seconds

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = Queue.NORMAL, tag: int = 0) -> None:
        if self._mutation.submits():
            self.core.submit(group, messages, queue, tag)

    @property
    def delivered(self) -> int:
        return self.core.delivered

    def confirmed(self, place: int, *, everywhere: bool) -> bool:
        return self.core.confirmed(place, everywhere=everywhere)

    def withdraw(self, tag: int) -> int:
        return self.core.withdraw(tag)

    def queued_bytes(self, tag: int, queue: Queue = Queue.NORMAL) -> int:
        return self.core.queued_bytes(tag, queue)

    def synchronization_complete(self) -> None:
        self.core.synchronization_complete()

    def leave(self, now: float) -> None:
        self.core.leave(now)

    def deliveries(self) -> list[Output]:
        return [distorted for output in self.core.deliveries() for distorted in self._mutation.output(output)]

    def exit_notice(self) -> bytes:
        return self.core.exit_notice()

    def set_majority(self, votes: Mapping[int, int], needed: int, now: float, fewest: int = 0, quorate: bool = False) -> None:
        self.core.set_majority(votes, needed, now, fewest, quorate)

    def release(self, node: int, now: float) -> None:
        self.core.release(node, now)

    def force_gather(self, now: float) -> None:
        self.core.force_gather(now)

    def resume_after_pause(self, gap: float, now: float, drain: Callable[[], None]) -> None:
        if self._mutation.notices_pauses():
            self.core.resume_after_pause(gap, now, drain)

    def count_refusals(self, count: int) -> None:
        self.core.count_refusals(count)

    def port_refused(self, node: int, now: float) -> None:
        """Notify the mutation that a node's port is closed."""
        self._mutation.refused(self.core, node, now)


class FaultyDelivery(Mutation):
    """Corrupts one batch of deliveries after a warm-up. The callback returns None until it finds a suitable batch."""

    def __init__(self, corrupt: Callable[[Messages], Messages | None]) -> None:
        self._mutate = corrupt
        self._left = WARM_UP
        self._kept: Messages = []
        self._done = False

    def output(self, output: Output) -> list[Output]:
        """Apply the defect to deliveries. A message that it holds back is released before the next configuration."""
        if self._done:
            return [output]
        if isinstance(output, Configuration) and self._kept:
            kept, self._kept = self._kept, []
            return [Deliver(kept), output]
        if not isinstance(output, Deliver):
            return [output]
        messages: Messages = self._kept + list(output.messages)
        self._kept = []
        self._left -= len(output.messages)
        if self._left > 0:
            return [output]
        mutant = self._mutate(messages)
        if mutant is None:
            self._kept = messages[-1:]
            return [Deliver(messages[:-1])]
        self._done = True
        return [Deliver(mutant)]


def _alter(messages: Messages) -> Messages | None:
    originator, group, body = messages[0]
    return [(originator, group, bytes(body[:-1]) + bytes((body[-1] ^ 1,))), *messages[1:]] if len(body) > 4 else None


def _repeat(messages: Messages) -> Messages | None:
    return [messages[0], *messages]


def _omit(messages: Messages) -> Messages | None:
    return messages[1:]


def _swap(messages: Messages, *, one_sender: bool) -> Messages | None:
    for index in range(len(messages) - 1):
        first, second = messages[index : index + 2]
        if (first[0] == second[0]) == one_sender:
            return [*messages[:index], second, first, *messages[index + 2 :]]
    return None


class OwnMessagesLost(Mutation):
    """Never delivers the node's own messages."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id

    def output(self, output: Output) -> list[Output]:
        if isinstance(output, Deliver):
            return [Deliver([message for message in output.messages if message[0] != self._node_id])]
        return [output]


class Forgetful(Mutation):
    """Does not store the ring sequence number, so that ring ids repeat after a restart."""

    def output(self, output: Output) -> list[Output]:
        return [] if isinstance(output, StoreRingSequence) else [output]


class SilentAboutConfigurations(Mutation):
    """Does not report configurations with more than one member."""

    def output(self, output: Output) -> list[Output]:
        return [] if isinstance(output, Configuration) and len(output.members) > 1 else [output]


class WithoutTransition(Mutation):
    """Omits transitional configurations."""

    def output(self, output: Output) -> list[Output]:
        return [] if isinstance(output, Configuration) and output.kind is ConfigurationKind.TRANSITIONAL else [output]


class WithoutItself(Mutation):
    """Omits the node itself from the memberships that it reports."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id

    def output(self, output: Output) -> list[Output]:
        if isinstance(output, Configuration):
            return [output._replace(members=tuple(member for member in output.members if member != self._node_id))]
        return [output]


class DeafToCommitTokens(Mutation):
    """Drops incoming commit tokens. Dropping joins would not be enough, because foreign frames also reveal other nodes."""

    def accepts(self, buffer: bytes) -> bool:
        return len(buffer) <= FRAME_TYPE_OFFSET or buffer[FRAME_TYPE_OFFSET] != wiretap.COMMIT


class LosesSubmissions(Mutation):
    """Drops one submitted message before it is queued."""

    def __init__(self) -> None:
        self._left = WARM_UP

    def submits(self) -> bool:
        self._left -= 1
        return self._left != 0


class IgnoresPauses(Mutation):
    """Ignores pauses of its own process, so that a queued token renews a timeout that has expired."""

    def notices_pauses(self) -> bool:
        return False


class FaultyTokens(Mutation):
    """Changes the tokens that the node forwards."""

    def __init__(self, corrupt: Callable[[bytearray], None]) -> None:
        self._mutate = corrupt
        self._left = WARM_UP

    def output(self, output: Output) -> list[Output]:
        if not isinstance(output, Unicast) or output.frame[FRAME_TYPE_OFFSET] != wiretap.TOKEN:
            return [output]
        self._left -= 1
        if self._left > 0:
            return [output]
        frame = bytearray(output.frame)
        self._mutate(frame)
        return [Unicast(output.node_id, bytes(frame))]


def _repeat_token_seq(frame: bytearray) -> None:
    """Undo the increment of the token's sequence number."""
    token_seq = int.from_bytes(frame[_TOKEN_SEQ_OFFSET : _TOKEN_SEQ_OFFSET + 4], "little")
    pack_into("<I", frame, _TOKEN_SEQ_OFFSET, max(0, token_seq - 1))


def _forget_backlog(frame: bytearray) -> None:
    """Reset the token's flow control count to zero."""
    pack_into("<I", frame, _BACKLOG_OFFSET + 4, 0)


def _request_twice(frame: bytearray) -> None:
    """Duplicate the first entry of the retransmit list."""
    entries = int.from_bytes(frame[_ENTRIES_OFFSET : _ENTRIES_OFFSET + 4], "little")
    if entries:
        frame += frame[_REQUESTS_OFFSET : _REQUESTS_OFFSET + 16]
        pack_into("<I", frame, _ENTRIES_OFFSET, entries + 1)


class SendsTooMuch(Mutation):
    """Repeats every multicast frame often enough to exceed the limit for one token visit."""

    def output(self, output: Output) -> list[Output]:
        if isinstance(output, Multicast) and output.frames[0][FRAME_TYPE_OFFSET] == wiretap.MCAST:
            return [output] * 20
        return [output]


class HastyRecovery(Mutation):
    """Becomes operational one token visit too early."""

    def patch(self, core: RingCore) -> None:
        if isinstance(core, Ring) and core._state.recovery is not None:
            core._state.recovery._full_rotations = FULL_ROTATIONS - 1


class ForgivesBrokenPairs(Mutation):
    """Forgets broken pairs, and so keeps trying to merge two nodes that cannot reach each other."""

    def patch(self, core: RingCore) -> None:
        if isinstance(core, Ring):
            core._state.protections._pairs.forget()


class SkipsEarlyGatherWait(Mutation):
    """Fails a silent member after the consensus timeout alone, even if the gather began before the token timeout."""

    def patch(self, core: RingCore) -> None:
        if isinstance(core, Ring) and core.state is State.GATHER:
            core._state.protections._early_gather.all_wait = False


class HastyRelease(Mutation):
    """Frees each frame as soon as it is delivered locally, even if other members lack it."""

    def patch(self, core: RingCore) -> None:
        if isinstance(core, Ring) and core.state is State.OPERATIONAL:
            core._state.queue.release(core._state.queue.high_delivered)


class HastySafeDelivery(Mutation):
    """Treats a frame as stable as soon as this node has received it."""

    def patch(self, core: RingCore) -> None:
        if isinstance(core, Ring) and core.state is State.OPERATIONAL:
            queue = core._state.queue
            queue.stable = queue.aru
            core._state.delivery.contiguous(queue)


class TrustsIcmp(Mutation):
    """Evicts a node after receiving ``refusals`` "port unreachable" errors in the given state, either once or ``repeatedly``."""

    def __init__(self, refusals: int, state: State = State.OPERATIONAL, *, repeatedly: bool = False) -> None:
        self._refusals = refusals
        self._state = state
        self._repeatedly = repeatedly
        self._refused: Counter[int] = Counter()

    def refused(self, core: RingCore, node_id: int, now: float) -> None:
        if isinstance(core, Ring) and core.state is self._state:
            self._refused[node_id] += 1
            excess = self._refused[node_id] - self._refusals
            if (excess == 0 or (excess > 0 and self._repeatedly)) and core._state.membership.add_failed([node_id]):
                gather.enter_gather(core._state, GatherReason.INTERFACE_CHANGE, now)


@dataclass(frozen=True, slots=True)
class Defect:
    """A named defect and the property whose checker must catch it."""

    name: str
    number: int
    make: Callable[[int], Mutation]
    """Creates the mutation for a node id."""

    def adapt(self, target: int) -> Callable[[MakeCore], MakeCore]:
        """Return a wrapper for core factories that injects the defect into every incarnation of the given node."""

        def adapted(make_core: MakeCore) -> MakeCore:
            def make(node_id: int, stored_sequence: int, now: float) -> RingCore:
                core = make_core(node_id, stored_sequence, now)
                return Mutated(core, self.make(node_id)) if node_id == target else core

            return make

        return adapted


DEFECTS: Final[dict[str, Defect]] = {
    defect.name: defect
    for defect in (
        Defect("alter a delivered byte", 1, lambda _: FaultyDelivery(_alter)),
        Defect("deliver a message twice", 2, lambda _: FaultyDelivery(_repeat)),
        Defect("install a configuration silently", 3, lambda _: SilentAboutConfigurations()),
        Defect("skip the sequence store", 4, lambda _: Forgetful()),
        Defect("leave oneself out of the members", 5, WithoutItself),
        Defect("drop the transitional configuration", 6, lambda _: WithoutTransition()),
        Defect("skip self-delivery", 7, OwnMessagesLost),
        Defect("lose a message that a companion delivers", 8, lambda _: FaultyDelivery(_omit)),
        Defect("swap two messages of one sender", 9, lambda _: FaultyDelivery(lambda m: _swap(m, one_sender=True))),
        Defect("swap two messages of two senders", 10, lambda _: FaultyDelivery(lambda m: _swap(m, one_sender=False))),
        Defect("leave a hole", 11, lambda _: FaultyDelivery(_omit)),
        Defect("deliver safe messages on arrival", 12, lambda _: HastySafeDelivery()),
        Defect("lose a submitted message", 13, lambda _: LosesSubmissions()),
        Defect("ignore the commit tokens of others", 14, lambda _: DeafToCommitTokens()),
        Defect("repeat a token's number", 15, lambda _: FaultyTokens(_repeat_token_seq)),
        Defect("forget the frames of a rotation", 15, lambda _: FaultyTokens(_forget_backlog)),
        Defect("request a frame twice", 15, lambda _: FaultyTokens(_request_twice)),
        Defect("go operational a visit early", 15, lambda _: HastyRecovery()),
        Defect("release frames that others lack", 15, lambda _: HastyRelease()),
        Defect("send more than a window", 15, lambda _: SendsTooMuch()),
        Defect("forgive broken pairs", 22, lambda _: ForgivesBrokenPairs()),
        Defect("suspect a member that is heard", 23, lambda _: TrustsIcmp(2)),
        Defect("suspect at the first refusal", 23, lambda _: TrustsIcmp(1)),
        Defect("suspect again at once", 23, lambda _: TrustsIcmp(1, repeatedly=True)),
        Defect("suspect by refusals while gathering", 23, lambda _: TrustsIcmp(3, State.GATHER)),
        Defect("take no notice of a pause", 29, lambda _: IgnoresPauses()),
        Defect("time out from the start of an early gather", 29, lambda _: SkipsEarlyGatherWait()),
    )
}
"""The ring's defects by name."""
