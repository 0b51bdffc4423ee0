"""The workload of a ring without services: bursts of messages and replies, throttled when the ring is slow."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Final

from corosyncd.totem.events import Queue
from corosyncsim.model.bare import Bare
from corosyncsim.model.node import SimulatedNode
from corosyncsim.model.ring_user import RingCore
from corosyncsim.model.world import World
from corosyncsim.plan.faults import Fault, Load
from corosyncsim.record.history import Message
from corosyncsim.record.payload import SMALLEST
from corosyncsim.record.process import Process

WAITING_LIMIT: Final = 60
"""Maximum undelivered messages per node. The workload stops submitting at this limit."""
USUAL_LARGEST: Final = 200
FRAGMENTED_LARGEST: Final = 3000
MEDIUM_SHARE: Final = 0.2
FINAL_MESSAGE_SIZE: Final = 100


class Programs:
    """Submits messages at every node until ``stop``."""

    def __init__(self, cluster: World) -> None:
        self._cluster = cluster
        self._kernel = cluster.kernel
        self._load = cluster.plan.load
        self._random = Random(f"programs of seed {cluster.plan.seed}")
        """A separate generator, so that the network's randomness does not depend on how messages were generated."""
        self.submissions: list[tuple[float, int, int, bool]] = []
        """The time, node, size and safe flag of every submitted message."""
        self._bare: dict[int, Bare] = {}
        self._stopped = True
        self.fault_handlers: dict[str, Callable[[Fault], Callable[[], None] | None]] = {}
        """The handlers of service faults. There are none, because this ring runs no services."""

    def upper(self, node: SimulatedNode, core: RingCore) -> Bare:
        """Create the layer above the ring for a node that is starting."""
        cluster = self._cluster
        bare = Bare(cluster.recorder, node, core, self._answer, barrier=cluster.plan.barrier)
        self._bare[node.node_id] = bare
        return bare

    def start(self, load: Load | None = None) -> None:
        """Start sending on every node after a random delay. ``load`` overrides the plan's load."""
        self._load = load or self._load
        self._stopped = False
        for node_id in self._cluster.nodes:
            self._kernel.after(self._pause(), self._burst, node_id)

    def stop(self) -> None:
        """Stop submitting messages."""
        self._stopped = True

    def submit(self, node_id: int, size: int, *, safe: bool = False) -> Message | None:
        """Submit a message of ``size`` bytes and return its identity, or None if the node is not running."""
        bare = self._bare.get(node_id)
        message = bare.submit(size, Queue.SAFE if safe else Queue.NORMAL) if bare is not None else None
        if message is not None:
            self.submissions.append((self._kernel.now, node_id, size, safe))
        return message

    def still_apart(self) -> list[str]:
        """Return the reasons why the services have not converged. The list is always empty, because there are no services."""
        return []

    @property
    def sent(self) -> int:
        """The number of messages sent."""
        return len(self._cluster.recorder.history.sent)

    @property
    def delivered(self) -> int:
        """The number of deliveries on all nodes."""
        return self._cluster.recorder.deliveries

    def drain(self, wait: Callable[[Callable[[], bool]], float | None]) -> tuple[float | None, list[tuple[Process, Message]]]:
        """Wait until all queued messages, and a final one from each node, are delivered.

        Return the completion time, or None on timeout, and the missing deliveries.
        """
        final_messages: list[Message] = []
        drained_at = wait(lambda: not any(bare.waiting for bare in self._bare.values()))
        if drained_at is not None:
            # Send these last, because new members need not deliver a message that shares a frame with an earlier ring's fragment.
            final_messages = [message for bare in self._bare.values() if (message := bare.submit(FINAL_MESSAGE_SIZE))]
            drained_at = wait(lambda: not self._missing(final_messages))
        return drained_at, self._missing(final_messages)

    def _missing(self, final_messages: list[Message]) -> list[tuple[Process, Message]]:
        """Return the outstanding deliveries: each node's own messages locally, and the final messages on every node."""
        missing = []
        for node in self._cluster.nodes.values():
            bare = self._bare[node.node_id]
            missing += [(node.process, message) for message in bare.waiting]
            missing += [(node.process, message) for message in final_messages if message not in bare.delivered]
        return missing

    def _pause(self) -> float:
        return self._random.expovariate(1.0 / self._load.pause)

    def _burst(self, node_id: int) -> None:
        if self._stopped:
            return
        bare = self._bare.get(node_id)
        for _ in range(self._random.randint(1, self._load.burst)):
            if bare is not None and len(bare.waiting) < WAITING_LIMIT:
                self.submit(node_id, self._size(), safe=self._is_safe())
        self._kernel.after(self._pause(), self._burst, node_id)

    def _answer(self, bare: Bare, message: Message) -> None:
        if not self._stopped and len(bare.waiting) < WAITING_LIMIT and self._random.random() < self._load.answers:
            self.submit(bare.node_id, self._size(), safe=self._is_safe())

    def _is_safe(self) -> bool:
        return self._load.safe > 0 and self._random.random() < self._load.safe

    def _size(self) -> int:
        random = self._random
        choice = random.random()
        if choice < self._load.large:
            return random.randint(FRAGMENTED_LARGEST, self._load.largest)
        if choice < self._load.large + MEDIUM_SHARE:
            return random.randint(USUAL_LARGEST, FRAGMENTED_LARGEST)
        return random.randint(SMALLEST, USUAL_LARGEST)
