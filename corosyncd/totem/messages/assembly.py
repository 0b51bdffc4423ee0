"""Reassembles messages from totally ordered frames.

There are two sets of reassembly records, because a synchronisation runs between the fragments of a message that spans a
configuration change. Every node must switch sets at the same point in the total order. Source: docs/protocol/totem.md §2.4.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from corosyncd.totem import wire
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import Group
from corosyncd.totem.messages import runs
from corosyncd.totem.messages.packing import GROUP_HEADERS, MAXIMUM_MESSAGE, Packer, lengths_layout
from corosyncd.totem.statistics import Statistics
from corosyncd.totem.wire import MAXIMUM_NODES, ORDINARY_MCAST, Reason

ASSEMBLY_LIMIT: Final = MAXIMUM_MESSAGE + (64 << 10)
"""Maximum bytes in a partial message; the size of upstream's buffer."""
NORMAL_SET: Final = 0
SYNC_SET: Final = 1

_ENGINES_GROUP: Final = Group.ENGINES
_ENGINES: Final = GROUP_HEADERS[Group.ENGINES]
_SYNC: Final = GROUP_HEADERS[Group.SYNC]
_ENGINES_SIZE: Final = len(_ENGINES)
_SYNC_SIZE: Final = len(_SYNC)
_LENGTHS_AT: Final = ORDINARY_MCAST.size
_FRAGMENT_AT: Final = _LENGTHS_AT + 2
"""Offset of the chunk in a single-chunk frame."""
_unpack_key: Final = ORDINARY_MCAST.partial(
    "system_from", "packed_fragmented", "packed_continuation", "packed_msg_count"
).unpack_from
_SWAPPED_KEY: Final = ORDINARY_MCAST.partial("system_from", "packed_fragmented", "packed_msg_count", swapped=True)
_NATIVE_MAGIC: Final = 0x70
_VIEW_FROM: Final = 1024
"""Fragment size in bytes from which a memoryview is cheaper than a copy."""


class _Record:
    """The unfinished message of one originator."""

    __slots__ = ("discarding", "interrupted", "last", "parts", "size")

    def __init__(self) -> None:
        self.parts: list[bytes | memoryview] = []
        self.size = 0
        self.last = 0
        """The ``fragmented`` number of the last accepted frame, which the next frame's ``continuation`` must match."""
        self.discarding = False
        """Whether the start of the partial message was missed, so that its remaining fragments are discarded."""
        self.interrupted = False
        """Whether the partial message began on an earlier ring."""


class Assembly:
    """Unpacks frames in total order and appends their messages to the effect queue."""

    __slots__ = (
        "_effects",
        "_packer",
        "_records",
        "_sets",
        "_statistics",
        "barrier_seen",
        "delivered",
        "delivers_runs",
        "in_use",
    )

    def __init__(self, effects: EffectQueue, statistics: Statistics, packer: Packer | None = None) -> None:
        """Use ``packer``, if given, to look up this node's own large messages instead of reassembling them."""
        self._packer = packer
        self._effects = effects
        self._statistics = statistics
        self._sets: tuple[dict[int, _Record], dict[int, _Record]] = ({}, {})
        self.delivered = 0
        """The number of messages so far."""
        self.delivers_runs = False
        self.in_use = SYNC_SET
        self._records = self._sets[SYNC_SET]
        self.barrier_seen = False
        """Whether a sync group message, possibly the final barrier, was delivered while ``SYNC_SET`` was in use."""

    def use(self, which: int) -> None:
        """Select the reassembly records (NORMAL_SET or SYNC_SET) to use for subsequent frames."""
        self.in_use = which
        self._records = self._sets[which]
        self.barrier_seen = False

    def deliver_runs(self) -> None:
        """Deliver consecutive small messages together from now on."""
        self.delivers_runs = True

    def take_barrier(self) -> bool:
        """Return ``barrier_seen``, and reset it."""
        seen, self.barrier_seen = self.barrier_seen, False
        return seen

    def keep(self, nodes: Collection[int]) -> None:
        """Drop the partial messages of all nodes except ``nodes``, in both sets."""
        for records in self._sets:
            for node in records.keys() - set(nodes):
                del records[node]

    def interrupt(self) -> None:
        """Mark all partial messages as spanning a ring change, since new members have missed their first fragments."""
        for records in self._sets:
            for record in records.values():
                record.interrupted = True

    def accept_safe(self, frame: bytes, transitional: bool) -> None:
        """Accept a safe frame, marking its messages if some members of the regular configuration may lack them."""
        record = self._records.get(wire.originator(frame))
        interrupted = record is not None and record.interrupted
        messages = self._effects.messages
        first = len(messages)
        self.accept(frame)
        if transitional or interrupted:
            mark = Group.INTERRUPTED if interrupted else Group.TRANSITIONAL
            singles = runs.expand(messages[first:])
            messages[first:] = [(source, mark if group is Group.ENGINES else group, body) for source, group, body in singles]

    def accept(self, frame: bytes) -> None:
        """Unpack the next mcast frame in the total order."""
        size = len(frame)
        if size < _LENGTHS_AT:
            self._statistics.drop(Reason.PACKING)
            return
        key: tuple[int, int, int, int] = _unpack_key(frame)
        originator, fragmented, continuation, count = key
        if frame[0] != _NATIVE_MAGIC:
            self._accept_swapped(frame)
            return
        if count == 1 and continuation and fragmented and self._middle(originator, fragmented, continuation, frame):
            return
        position = _LENGTHS_AT + 2 * count
        if position > size:
            self._statistics.drop(Reason.PACKING)
            return
        lengths = [frame[at] | frame[at + 1] << 8 for at in range(_LENGTHS_AT, position, 2)]
        if position + sum(length for length in lengths) != size:
            self._statistics.drop(Reason.PACKING)
            return
        if fragmented or continuation or originator in self._records:
            self._assemble(originator, fragmented, continuation, frame, lengths, position)
        else:
            self._deliver(originator, frame, lengths, position)

    def _middle(self, originator: int, fragmented: int, continuation: int, frame: bytes) -> bool:
        """Accept a frame that holds only a middle fragment of a large message (the fast path); return False for other frames."""
        record = self._records.get(originator)
        size = len(frame) - _FRAGMENT_AT
        if (
            record is None
            or record.discarding
            or record.last != continuation
            or record.size + size > ASSEMBLY_LIMIT
            or size != frame[_LENGTHS_AT] | frame[_LENGTHS_AT + 1] << 8
        ):
            return False
        record.last = fragmented
        record.size += size
        record.parts.append(memoryview(frame)[_FRAGMENT_AT:] if size >= _VIEW_FROM else frame[_FRAGMENT_AT:])
        return True

    def _deliver(self, originator: int, frame: bytes, lengths: list[int], position: int) -> None:
        """Deliver the whole messages that start at ``position``."""
        self.delivered += len(lengths)
        index = 0
        while self.delivers_runs and len(lengths) - index >= runs.SHORTEST_RUN:
            stop, end = runs.measure(frame, position, lengths, index)
            if stop - index >= runs.SHORTEST_RUN:
                run = runs.from_chunks(lengths[index:stop], memoryview(frame)[position:end])
                self._effects.messages.append((originator, Group.RUN, run))
            else:
                stop = max(stop, index + 1)
                end = self._deliver_singly(originator, frame, lengths[index:stop], position)
            index, position = stop, end
        if index < len(lengths):
            self._deliver_singly(originator, frame, lengths[index:] if index else lengths, position)

    def _deliver_singly(self, originator: int, frame: bytes, lengths: list[int], position: int) -> int:
        """Deliver each message on its own, and return the position after the last."""
        messages, group = self._effects.messages, _ENGINES_GROUP
        for length in lengths:
            end = position + length
            body = position + _ENGINES_SIZE
            if body <= end and frame[position:body] == _ENGINES:
                messages.append((originator, group, frame[body:end]))
            else:
                self._deliver_other(originator, frame[position:end])
            position = end
        return position

    def _deliver_other(self, originator: int, message: bytes) -> None:
        """Deliver a message according to its group header, or drop it if the group is unknown."""
        if message.startswith(_SYNC):
            self._effects.messages.append((originator, Group.SYNC, message[_SYNC_SIZE:]))
            self.barrier_seen = self.in_use == SYNC_SET
        elif message.startswith(_ENGINES):
            self._effects.messages.append((originator, Group.ENGINES, message[_ENGINES_SIZE:]))
        else:
            self._statistics.drop(Reason.GROUP)

    def _deliver_parts(self, originator: int, parts: list[bytes | memoryview], size: int, last_frame: bytes) -> None:
        """Deliver a fragmented message of ``size`` bytes. It is copied once, or not at all if this node sent it."""
        if parts[0][:_ENGINES_SIZE] != _ENGINES:
            self._deliver_other(originator, b"".join(parts))
            return
        body = self._packer.take_sent(last_frame) if self._packer is not None else None
        if body is None or _ENGINES_SIZE + len(body) != size:
            parts[0] = parts[0][_ENGINES_SIZE:]
            body = b"".join(parts)
        self._effects.messages.append((originator, Group.ENGINES, body))

    def _accept_swapped(self, frame: bytes) -> None:
        """Count and drop the messages of an originator with the opposite byte order, which this node cannot decode."""
        originator, fragmented, count = _SWAPPED_KEY.unpack_from(frame)
        end = _LENGTHS_AT + 2 * count
        if end <= len(frame):
            end += sum(lengths_layout(count, swapped=True).unpack_from(frame, _LENGTHS_AT))
        if end != len(frame):
            self._statistics.drop(Reason.PACKING)
            return
        for _ in range(count - bool(fragmented)):
            self._statistics.drop(Reason.FOREIGN_BYTE_ORDER)
        self._records.pop(originator, None)

    def _assemble(
        self, originator: int, fragmented: int, continuation: int, frame: bytes, lengths: list[int], position: int
    ) -> None:
        """Process a frame that begins or ends in the middle of a message (§2.4).

        If this node joined the ring in the middle of a message, only that message is discarded; others in the same frames are
        delivered. Upstream discards the whole frames, so it ignores a busy sender until a frame happens to end on a message
        boundary. It can miss group joins and leaves meanwhile, and then lists processes that have exited.
        """
        record = self._records.get(originator)
        if record is None:
            if len(self._records) >= MAXIMUM_NODES:
                self._statistics.drop(Reason.ASSEMBLY_LIMIT)
                return
            record = self._records[originator] = _Record()
        if record.discarding or continuation != record.last:
            self._statistics.drop(Reason.THROWN_AWAY)
            record.parts.clear()
            record.size = 0
            if continuation and lengths:
                position += lengths[0]
                lengths = lengths[1:]
            record.discarding = bool(continuation and fragmented and not lengths)
        record.last = fragmented
        if lengths:
            self._extend(originator, record, frame, lengths, position)
        if not fragmented:
            del self._records[originator]

    def _extend(self, originator: int, record: _Record, frame: bytes, lengths: list[int], position: int) -> None:
        """Complete the partial message, deliver the whole messages after it, and store any trailing fragment."""
        parts, first, count = record.parts, 0, len(lengths)
        if record.last:
            count -= 1
        if parts and count > 0:
            end = position + lengths[0]
            parts.append(frame[position:end])
            position, first = end, 1
            self.delivered += 1
            self._deliver_parts(originator, parts, record.size + lengths[0], frame)
            parts.clear()
            record.size = 0
        if first < count:
            self._deliver(originator, frame, lengths[first:count], position)
        if not record.last or count < 0:
            return
        size = lengths[count]
        record.size += size
        if record.size > ASSEMBLY_LIMIT:
            self._statistics.drop(Reason.ASSEMBLY_LIMIT)
            record.discarding = True
            parts.clear()
        else:
            parts.append(frame[len(frame) - size :])
