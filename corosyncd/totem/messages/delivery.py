"""Delivers frames and configuration changes in total order, pausing at each possible synchronisation barrier.

A synchronisation round ends with a barrier message, and frames after the last barrier belong to the other assembly set
(docs/protocol/totem.md §2.4). Only the executive knows which barrier is the last. During a round, delivery therefore pauses
after every frame with a sync group message until the driver has taken the outputs and has had the chance to call
``Ring.synchronization_complete``.
"""

from __future__ import annotations

from collections import deque

from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import Configuration, ConfigurationKind, Queue
from corosyncd.totem.messages.assembly import NORMAL_SET, SYNC_SET, Assembly
from corosyncd.totem.messages.packing import Packer
from corosyncd.totem.messages.sort_queue import SortQueue
from corosyncd.totem.sequence import MASK, precedes
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import is_safe


class _Gap:
    """Marks the first missing frame of the old ring. Only partial messages of the ``survivors`` continue after it."""

    __slots__ = ("survivors",)

    def __init__(self, survivors: frozenset[int]) -> None:
        self.survivors = survivors


class Delivery:
    """Passes ordered frames to the assembly, and switches the packer's send queue whenever the assembly switches sets."""

    __slots__ = ("_assembly", "_effects", "_packer", "_pending", "_resumable", "_transitional", "stopped")

    def __init__(self, effects: EffectQueue, packer: Packer, statistics: Statistics) -> None:
        self._effects = effects
        self._packer = packer
        self._assembly = Assembly(effects, statistics, packer)
        self._pending: deque[bytes | Configuration | _Gap] = deque()
        """The old ring's last frames and the new configurations, queued while delivery is paused at a barrier."""
        self._transitional = False
        self.stopped = False
        self._resumable = False

    def deliver_runs(self) -> None:
        """Deliver consecutive small messages together from now on; see ``Ring.deliver_runs``."""
        self._assembly.deliver_runs()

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
                self.stopped = assembly.take_barrier()
                break
        queue.mark_delivered(seq)

    def awaits_stability(self, queue: SortQueue) -> bool:
        """Return whether the next frame to deliver is a safe frame that some member may still lack."""
        following = (queue.high_delivered + 1) & MASK
        return queue.high_delivered != queue.aru and is_safe(queue.frames[following]) and precedes(queue.stable, following)

    def install(
        self, first: list[bytes], stable: int, transitional: Configuration, rest: list[bytes], regular: Configuration
    ) -> None:
        """Deliver a configuration change (§3.8): ``first``, ``transitional``, the frames after the first gap, ``regular``.

        Every member of the old ring had the first ``stable`` frames. If a later frame of ``first`` requires safe delivery, the
        transitional configuration is delivered before that frame.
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
    def delivered(self) -> int:
        """The number of messages so far, from all members."""
        return self._assembly.delivered

    @property
    def installing(self) -> bool:
        """Whether a barrier still delays the new ring's configurations, so that nothing may be sent on it yet."""
        return bool(self._pending)

    def outputs_taken(self) -> None:
        """Record that the driver has taken all outputs and will act on them before the next step."""
        self._resumable = self.stopped

    @property
    def due(self) -> bool:
        """Whether a paused delivery may be resumed."""
        return self._resumable

    def resume(self) -> None:
        """Resume delivery after a barrier."""
        self._resumable = self.stopped = False
        self._drain()

    def synchronization_complete(self) -> None:
        """Switch back to the normal queue and assembly set at this point in the total order."""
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
                self.stopped = self._assembly.take_barrier()
            elif item.kind is ConfigurationKind.TRANSITIONAL:
                self._packer.use(Queue.SYNC)
                # Drop the aborted round's messages without waiting for the executive, or the new ring's first visit would send
                # them.
                self._packer.end_round()
                self._transitional = True
                self._effects.configuration(item)
            else:
                self._transitional = False
                self._assembly.interrupt()
                self._assembly.use(SYNC_SET)
                self._effects.configuration(item)
