"""From the total order to the application: frames and configurations in sequence, with a stop at each possible barrier.

A synchronisation round ends with a barrier message, and frames behind the last barrier belong to the other assembly set
(docs/protocol/totem.md §2.4). Only the executive knows which barrier is the last. So, while a round runs, delivery stops behind
every frame with a message of the sync group until the driver has taken the outputs: by then ``Ring.synchronization_complete`` was
called or not.
"""

from __future__ import annotations

from collections import deque

from corosyncd.totem.assembly import NORMAL_SET, SYNC_SET, Assembly
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import Configuration, ConfigurationKind, Queue
from corosyncd.totem.ordering import SortQueue
from corosyncd.totem.packing import Packer
from corosyncd.totem.sequence import MASK, precedes
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import is_safe


class _Gap:
    """The first missing frame of the old ring. Only the unfinished messages of the ``survivors`` continue behind it."""

    __slots__ = ("survivors",)

    def __init__(self, survivors: frozenset[int]) -> None:
        self.survivors = survivors


class Delivery:
    """Feeds the assembly and keeps the packer's queue in step with it."""

    __slots__ = ("_assembly", "_effects", "_packer", "_pending", "_resumable", "_transitional", "stopped")

    def __init__(self, effects: EffectQueue, packer: Packer, statistics: Statistics) -> None:
        self._effects = effects
        self._packer = packer
        self._assembly = Assembly(effects, statistics, packer)
        self._pending: deque[bytes | Configuration | _Gap] = deque()
        """The end of the old ring and the new configurations, when a barrier stands among them."""
        self._transitional = False
        self.stopped = False
        self._resumable = False

    def deliver_runs(self) -> None:
        """See ``Ring.deliver_runs``."""
        self._assembly.delivers_runs = True

    def contiguous(self, queue: SortQueue) -> None:
        """Deliver a ring's frames up to its aru, or up to a safe frame that not every member is known to have."""
        if self.stopped:
            return
        assembly = self._assembly
        seq, aru, frames = queue.high_delivered, queue.aru, queue.frames
        while seq != aru:
            following = (seq + 1) & MASK
            frame = frames[following]
            if not is_safe(frame):
                assembly.accept(frame)
            elif precedes(queue.stable, following):
                break
            else:
                assembly.accept_safe(frame, False)
            seq = following
            if assembly.barrier_seen:
                assembly.barrier_seen = False
                self.stopped = True
                break
        queue.high_delivered = seq

    def awaits_stability(self, queue: SortQueue) -> bool:
        """Whether the next frame is here, and is a safe one that some member may lack."""
        following = (queue.high_delivered + 1) & MASK
        return queue.high_delivered != queue.aru and is_safe(queue.frames[following]) and precedes(queue.stable, following)

    def install(
        self, first: list[bytes], stable: int, transitional: Configuration, rest: list[bytes], regular: Configuration
    ) -> None:
        """The change of configuration (§3.8): frames to the first gap, transitional, frames behind it, regular.

        Every member of the old ring had the first ``stable`` frames. A safe frame beyond them starts the transitional
        configuration early.
        """
        cut = next((index for index in range(stable, len(first)) if is_safe(first[index])), len(first))
        self._pending += first[:cut]
        self._pending.append(transitional)
        self._pending += first[cut:]
        self._pending.append(_Gap(frozenset(transitional.members)))
        self._pending += rest
        self._pending.append(regular)
        self._drain()

    @property
    def installing(self) -> bool:
        """Whether the ring is installed but its configurations stand behind a barrier: nothing may be sent on it yet."""
        return bool(self._pending)

    def outputs_taken(self) -> None:
        """The driver has acted, or will before the next step, on everything that came out."""
        self._resumable = self.stopped

    @property
    def due(self) -> bool:
        """Whether ``resume`` has something to do."""
        return self._resumable

    def resume(self) -> None:
        """Go on behind a barrier."""
        self._resumable = self.stopped = False
        self._drain()

    def synchronization_complete(self) -> None:
        """The round is over at this place of the order."""
        self._packer.use(Queue.NORMAL)
        self._assembly.use(NORMAL_SET)

    def _drain(self) -> None:
        pending = self._pending
        while pending and not self.stopped:
            item = pending.popleft()
            if isinstance(item, _Gap):
                self._assembly.keep(item.survivors)
            elif not isinstance(item, Configuration):
                if is_safe(item):
                    self._assembly.accept_safe(item, self._transitional)
                else:
                    self._assembly.accept(item)
                self.stopped = self._assembly.barrier_seen
                self._assembly.barrier_seen = False
            elif item.kind is ConfigurationKind.TRANSITIONAL:
                self._packer.use(Queue.SYNC)
                # Here, not when the executive hears of it: the token that opens the ring takes frames along at once.
                self._packer.end_round()
                self._transitional = True
                self._effects.configuration(item)
            else:
                self._transitional = False
                self._assembly.interrupt()
                self._assembly.use(SYNC_SET)
                self._effects.configuration(item)
