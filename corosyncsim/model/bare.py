"""The layer above a bare ring, that is, a ring without an executive or engines.

It sends self-identifying messages, and replaces synchronisation with a single barrier.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from struct import Struct

from corosyncd.totem.events import Configuration, ConfigurationKind, Group, Queue
from corosyncsim.model.node import Power, SimulatedNode
from corosyncsim.model.recorder import Recorder
from corosyncsim.model.ring_user import RingCore
from corosyncsim.record import payload
from corosyncsim.record.history import Message

_BARRIER_RING = Struct("<IQ")
"""The ring id in a barrier message, which distinguishes it from the barriers of earlier rings."""


class Bare:
    """Sends and receives messages for one incarnation of a node that has no executive or engines."""

    watches_ring = False
    key_change = None

    def __init__(
        self,
        recorder: Recorder,
        node: SimulatedNode,
        core: RingCore,
        on_delivery: Callable[[Bare, Message], None],
        *,
        barrier: bool,
    ) -> None:
        """If ``barrier`` is true, synchronisation lasts until every member's barrier is delivered. Otherwise it is instant."""
        self.waiting: dict[Message, None] = {}
        """Messages submitted by this incarnation and not yet delivered locally, in submission order."""
        self.delivered: set[Message] = set()
        """Messages delivered by this incarnation."""
        self.synchronising = True
        self._recorder = recorder
        self._node = node
        self._core = core
        self._on_delivery = on_delivery
        self._barrier = barrier
        self._barriers: set[int] = set()
        self._numbers = 0
        self._news: list[Message] = []

    @property
    def node_id(self) -> int:
        """The id of the local node."""
        return self._node.node_id

    @property
    def sends_first(self) -> bool:
        return self.synchronising

    def submit(self, size: int, queue: Queue = Queue.NORMAL) -> Message | None:
        """Submit a message of ``size`` bytes and return its identity, or None if the node is not running."""
        if self._node.power is not Power.UP:
            return None
        message = Message(self._node.process, self._numbers)
        self._hand_over(Group.ENGINES, queue, message, payload.body(message, size))
        self._node.step()
        return message

    def _hand_over(self, group: Group, queue: Queue, message: Message, body: bytes) -> None:
        self._numbers += 1
        self._recorder.submitted(message, body, safe=queue is Queue.SAFE)
        self.waiting[message] = None
        self._core.submit(group, [body], queue)

    # Callbacks from the node's driver.

    def start(self, now: float) -> None:
        """Start the ring immediately."""
        self._node.start_ring()

    def deliver(self, messages: Sequence[tuple[int, Group, bytes]], now: float) -> None:
        """Record deliveries, and complete synchronisation when the last barrier arrives."""
        complete = False
        for originator, group, body in messages:
            message = self._recorder.delivered(self._node.process, originator, bytes(body), marked=group > Group.SYNC)
            if message is None:
                continue
            self.waiting.pop(message, None)
            self.delivered.add(message)
            if group is Group.SYNC:
                complete = self._barrier_from(originator, bytes(body)) or complete
            else:
                self._news.append(message)
        if complete:
            self._synchronised()

    def _synchronised(self) -> None:
        self._core.synchronization_complete()
        self.synchronising = False

    def configuration(self, configuration: Configuration, now: float) -> None:
        """Begin synchronisation on a regular configuration."""
        if configuration.kind is ConfigurationKind.TRANSITIONAL:
            return
        self.synchronising = True
        self._barriers.clear()
        if not self._barrier:
            self._synchronised()
            return
        message = Message(self._node.process, self._numbers)
        body = payload.body(message, payload.SMALLEST) + _BARRIER_RING.pack(*configuration.ring_id)
        self._hand_over(Group.SYNC, Queue.SYNC, message, body)

    def _barrier_from(self, originator: int, body: bytes) -> bool:
        configuration = self._node.configuration
        if configuration is None:
            return False
        if body[payload.SMALLEST :] == _BARRIER_RING.pack(*configuration.ring_id):
            self._barriers.add(originator)
        return self.synchronising and self._barriers >= set(configuration.members)

    def ring_advanced(self, now: float) -> None:
        """Pass newly delivered messages to the workload."""
        news, self._news = self._news, []
        for message in news:
            self._on_delivery(self, message)

    def run_actions(self) -> None:
        """Do nothing, because a bare ring has no actions."""

    def next_timer(self) -> float:
        """Return infinity, because a bare ring has no timers above the core."""
        return inf

    def handle_timer(self, now: float) -> None:
        """Never called, because no timer is set."""

    def has_work(self) -> bool:
        """Return False, because no work is ever queued."""
        return False

    def work(self, now: float) -> None:
        """Never called, because no work is ever queued."""

    def leave(self, now: float) -> None:
        """Leave the ring and stop the node."""
        self._core.leave(now)
        self._node.step()
        self._node.stop("leaves")

    def end(self, *, machine: bool) -> None:
        """Do nothing. Pending messages are lost with the incarnation."""
