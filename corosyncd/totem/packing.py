"""Sending: two queues of messages, which become frames of the net MTU when the token is here.

Upstream packs a message as soon as it is submitted. Here a queued message can still be withdrawn, and a frame is built in one
step. Upstream accepts all frames that obey §2.1. Source: docs/protocol/totem.md §2.1 to §2.4.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from struct import Struct
from typing import Final

from corosyncd.totem.events import Group, Queue, RingId
from corosyncd.totem.wire import AGREED, MAGIC, ORDINARY, ORDINARY_MCAST, PACKED, SAFE, VERSION, FrameType

MAXIMUM_MESSAGE: Final = 1 << 20
"""Bytes of group header and body: the assembly buffers of upstream peers hold little more, and they abort on an overrun."""
QUEUE_LIMIT: Final = 128 << 20
"""Bytes in one queue. The executive's credits stop senders long before: this limit protects against a defect there."""
ROUND_TAG: Final = 64
"""Messages with this tag or a higher one belong to the synchronisation in which they were queued."""
MESSAGES_A_RUN: Final = 512
BYTES_A_RUN: Final = 256 << 10
"""The memory of sent messages is freed a run at a time: these bound what stays."""
SPLIT_FRACTION: Final = 8
"""A frame with less than 1/8 of its room left is sent as it is, since fragments cost the sender and the receivers time. But only
if it is as long as the frame before: frames of equal length leave in one system call (segmentation offload)."""
KEPT_FROM: Final = 64 << 10
KEPT_MESSAGES: Final = 8
"""The last few messages of so many bytes are kept until this node delivers them: it need not put them together again."""
UNLIMITED: Final = 1 << 40
"""A byte budget that no visit reaches."""
LENGTH_SIZE: Final = 2
LAST_FRAGMENT_NUMBER: Final = 255

GROUP_HEADERS: Final[dict[Group, bytes]] = {
    Group.ENGINES: b"\x01\x00\x01\x00a",
    Group.SYNC: b"\x01\x00\x04\x00sync",
}
"""The group header before every body: number of groups, length of the name, name (§2.1)."""


@lru_cache(maxsize=1024)
def lengths_layout(count: int, swapped: bool = False) -> Struct:
    """The ``count`` u16 chunk lengths of a frame."""
    return Struct(f"{'>' if swapped else '<'}{count}H")


class QueueFull(ValueError):
    """The send queue holds ``QUEUE_LIMIT`` bytes: wait until ``queued_bytes`` has fallen."""


class _Run:
    """Consecutive messages with the same tag, group and guarantee. ``index`` is the first that is not completely sent."""

    __slots__ = ("costs", "guarantee", "header", "index", "lengths", "messages", "tag")

    def __init__(self, header: bytes, tag: int, guarantee: int) -> None:
        self.guarantee = guarantee
        self.header = header
        self.tag = tag
        self.messages: list[bytes] = []
        self.lengths: list[int] = []
        """Bytes of each message, group header included."""
        self.costs: list[int] = []
        """Running sum of the room that the messages take in frames. A binary search in it tells how many fit into a frame."""
        self.index = 0

    def extend(self, messages: Sequence[bytes]) -> None:
        cost = self.cost_before(len(self.costs))
        for message in messages:
            length = len(self.header) + len(message)
            cost += length + LENGTH_SIZE
            self.messages.append(message)
            self.lengths.append(length)
            self.costs.append(cost)

    def is_full(self) -> bool:
        return len(self.messages) >= MESSAGES_A_RUN or self.costs[-1] >= BYTES_A_RUN

    def cost_before(self, index: int) -> int:
        return self.costs[index - 1] if index else 0

    def body_bytes(self, start: int, end: int) -> int:
        """Bytes of the bodies of messages ``start`` to ``end``."""
        overhead = (len(self.header) + LENGTH_SIZE) * (end - start)
        return self.cost_before(end) - self.cost_before(start) - overhead


@dataclass(slots=True, eq=False)
class _SendQueue:
    """One send queue, with the message of which only a part was sent."""

    runs: deque[_Run] = field(default_factory=deque)
    cost: int = 0
    """Room that everything in the queue will take in frames."""
    partial: bytes = b""
    """Group header and body of the partly sent message, which is the first message of the first run."""
    offset: int = 0
    """Where the unsent rest of ``partial`` begins."""
    fragment: int = 0
    """The ``fragmented`` number of the last frame: 1 to 255 while a message is partly sent, else 0."""
    split_by_ring: bool = False
    """The partly sent message began on an earlier ring. Nodes that were not on that ring discard every frame of this node up to
    the one that ends the message."""
    waiting: dict[int, int] = field(default_factory=dict)
    """Tag to the bytes of its messages that are not, or only partly, sent. Group headers do not count."""


class Packer:
    """The two send queues of a node, and what makes frames of them."""

    __slots__ = ("_current", "_kept", "_node_id", "_queues", "_room", "in_use")

    def __init__(self, node_id: int, net_mtu: int) -> None:
        self._node_id = node_id
        self._room = net_mtu - PACKED.size
        self._queues = (_SendQueue(), _SendQueue())
        self.in_use = Queue.SYNC
        self._current = self._queues[Queue.SYNC]
        self._kept: list[tuple[bytes, bytes]] = []
        """The last frame of a large message, and the message's body."""

    def resize(self, net_mtu: int) -> None:
        """Set the payload size of the frames that are built from now on."""
        self._room = net_mtu - PACKED.size

    def use(self, queue: Queue) -> None:
        """From now on frames are made of this queue's messages; the other one waits."""
        self.in_use = queue
        self._current = self._queues[queue]
        if queue is Queue.SYNC:
            for queued in self._queues:
                queued.split_by_ring = queued.fragment > 0

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue, tag: int) -> None:
        """Queue bodies. Raises ValueError, having queued none, for one above the limit, and QueueFull."""
        header = GROUP_HEADERS[group]
        if not messages:
            return
        if any(len(header) + len(message) > MAXIMUM_MESSAGE for message in messages):
            raise ValueError(f"a message may have {MAXIMUM_MESSAGE - len(header)} bytes at most")
        guarantee = SAFE if queue is Queue.SAFE else AGREED
        queued = self._queues[Queue.NORMAL if guarantee else queue]
        if queued.cost > QUEUE_LIMIT:
            raise QueueFull(f"{queued.cost} bytes wait in the {queue.name.lower()} queue already")
        run = queued.runs[-1] if queued.runs else None
        if run is None or run.tag != tag or run.header is not header or run.guarantee != guarantee or run.is_full():
            run = _Run(header, tag, guarantee)
            queued.runs.append(run)
        first = len(run.messages)
        run.extend(messages)
        queued.cost += run.costs[-1] - run.cost_before(first)
        queued.waiting[tag] = queued.waiting.get(tag, 0) + run.body_bytes(first, len(run.messages))

    def withdraw(self, tag: int) -> int:
        """Drop the messages of a tag, in both queues, of which no fragment has left; returns how many."""
        return sum(self._withdraw(queued, tag) for queued in self._queues)

    def end_round(self) -> None:
        """A configuration ends the open synchronisation: what is queued for it, and has not begun to leave, is of no use."""
        queued = self._queues[Queue.SYNC]
        for tag in {run.tag for run in queued.runs if run.tag >= ROUND_TAG}:
            self._withdraw(queued, tag)

    def _withdraw(self, queued: _SendQueue, tag: int) -> int:
        kept: deque[_Run] = deque()
        dropped = 0
        for run in queued.runs:
            first = run.index + (1 if queued.fragment and run is queued.runs[0] else 0)
            if run.tag == tag and first < len(run.messages):
                dropped += len(run.messages) - first
                queued.cost -= run.costs[-1] - run.cost_before(first)
                self._sent(queued, run, first, len(run.messages))
                del run.messages[first:], run.lengths[first:], run.costs[first:]
            if run.index < len(run.messages):
                kept.append(run)
        queued.runs = kept
        return dropped

    def queued_bytes(self, tag: int, queue: Queue = Queue.NORMAL) -> int:
        """Bytes of bodies of that tag that wait, a partly sent one counted whole."""
        return self._queues[queue].waiting.get(tag, 0)

    def backlog_bytes(self) -> int:
        """Room that the queue in use will take in frames."""
        return self._current.cost

    def backlog(self) -> int:
        """Frames that the queue in use will fill."""
        return -(-self._current.cost // self._room)

    def take(self, limit: int, seq: int, this_seqno: int, ring: RingId, budget: int = UNLIMITED) -> list[bytes]:
        """At most ``limit`` frames with the places ``seq``, ``seq`` + 1, … in the order of ``ring``.

        Stops when less than half a frame is left of ``budget`` bytes.
        """
        queued = self._current
        frames: list[bytes] = []
        node, (representative, sequence) = self._node_id, ring
        pack, mcast = ORDINARY_MCAST.little.pack, FrameType.MCAST
        room_before = -1
        whole = self._room - LENGTH_SIZE
        only = lengths_layout(1).pack(whole)
        while queued.runs and len(frames) < limit and 2 * budget >= self._room:
            continuation = queued.fragment
            ended, guarantee = b"", AGREED
            if continuation and len(queued.partial) - queued.offset > whole:
                # Most frames are this, where messages are large.
                count, room_before = 1, 0
                pieces = [only, self._next_fragment(queued, whole)]
            else:
                guarantee = queued.runs[0].guarantee
                if len(queued.partial) >= KEPT_FROM:
                    ended = queued.runs[0].messages[queued.runs[0].index]
                lengths, parts, room_before = self._fill(queued, room_before, guarantee)
                count = len(lengths)
                pieces = [lengths_layout(count).pack(*lengths), *parts]
            # fmt: off
            head = pack(MAGIC, VERSION, mcast, ORDINARY, node, 0, node, seq, this_seqno, representative, sequence, 0, guarantee,
                        0, 0, queued.fragment, continuation, count)
            # fmt: on
            frames.append(b"".join([head, *pieces]))
            budget -= len(frames[-1])
            if ended:
                self._kept.append((frames[-1], ended))
                del self._kept[:-KEPT_MESSAGES]
            seq = (seq + 1) & 0xFFFFFFFF
            this_seqno = (this_seqno + 1) & 0xFFFFFFFF
        return frames

    def take_sent(self, last_frame: bytes) -> bytes | None:
        """The body of the message that ends in this very frame of ``take``, once; None where it was not kept."""
        for index, (frame, body) in enumerate(self._kept):
            if frame is last_frame:
                del self._kept[: index + 1]
                return body
        return None

    def _fill(self, queued: _SendQueue, room_before: int, guarantee: int) -> tuple[list[int], list[bytes], int]:
        """The chunks of one frame: the last fragment of the partly sent message, whole messages, the first fragment of another.

        ``room_before`` is what the frame before left free, -1 for the first one. Returns the chunks' lengths, their bytes, and
        what this frame leaves free. All its messages have the same ``guarantee``.
        """
        room = self._room
        lengths: list[int] = []
        parts: list[bytes] = []
        if queued.fragment:
            room = self._finish_partial(queued, room, lengths, parts)
            if queued.split_by_ring:
                # Nothing else is in this frame: nodes that were not on the earlier ring discard it.
                queued.split_by_ring = False
                return lengths, parts, -1
        runs = queued.runs
        while runs and runs[0].guarantee == guarantee:
            run = runs[0]
            index = run.index
            start = run.cost_before(index)
            end = bisect_right(run.costs, start + room, index)
            if end > index:
                header = run.header
                taken = run.costs[end - 1] - start
                parts.append(header + header.join(run.messages[index:end]))
                lengths += run.lengths[index:end]
                room -= taken
                queued.cost -= taken
                self._sent(queued, run, index, end)
                run.index = end
            if end == len(run.messages):
                runs.popleft()
                continue
            # A safe message is split only if it must be: a ring change between its fragments costs it its guarantee.
            if not lengths or (guarantee != SAFE and room > LENGTH_SIZE and not self._may_close(room, room_before)):
                self._start_partial(queued, run, room, lengths, parts)
                room = 0
            break
        return lengths, parts, room

    def _may_close(self, room: int, room_before: int) -> bool:
        return room < self._room // SPLIT_FRACTION and room_before in (-1, room)

    def _start_partial(self, queued: _SendQueue, run: _Run, room: int, lengths: list[int], parts: list[bytes]) -> None:
        """Fill the frame with the first fragment of the next message."""
        queued.partial = run.header + run.messages[run.index]
        queued.offset = size = room - LENGTH_SIZE
        queued.fragment = 1
        queued.cost -= room
        parts.append(queued.partial[:size])
        lengths.append(size)

    @staticmethod
    def _next_fragment(queued: _SendQueue, size: int) -> bytes:
        """The next ``size`` bytes of the partly sent message, which are not its last."""
        offset = queued.offset
        queued.offset = offset + size
        queued.cost -= size
        queued.fragment = queued.fragment % LAST_FRAGMENT_NUMBER + 1
        return queued.partial[offset : queued.offset]

    def _finish_partial(self, queued: _SendQueue, room: int, lengths: list[int], parts: list[bytes]) -> int:
        """Add the last fragment of the partly sent message; return the room that is left behind it."""
        end = queued.partial[queued.offset :]
        parts.append(end)
        lengths.append(len(end))
        queued.cost -= len(end)
        queued.partial = b""
        queued.fragment = queued.offset = 0
        run = queued.runs[0]
        self._sent(queued, run, run.index, run.index + 1)
        run.index += 1
        if run.index == len(run.messages):
            queued.runs.popleft()
        return room - LENGTH_SIZE - len(end)

    @staticmethod
    def _sent(queued: _SendQueue, run: _Run, start: int, end: int) -> None:
        """Take messages ``start`` to ``end`` out of ``waiting``."""
        left = queued.waiting.get(run.tag, 0) - run.body_bytes(start, end)
        if left:
            queued.waiting[run.tag] = left
        else:
            queued.waiting.pop(run.tag, None)
