"""Frames of a link: the ring id that the sender saw last, and entries behind it.

    frame:  u32 0 | u32 representative | u64 sequence | entry | entry | ...
    entry:  u32 length of the content | i32 kind | u32 source | content

The content of the kind CODED is a message as ``codec`` writes it. Any other is a ring message as it stands. On its way to an
engine the kind is its function and the source its node; on its way to the executive the kind is its MulticastClass. Ring messages
that follow each other are read as one ``Deliver`` or ``Multicast``. With the RUN bit in its kind, an entry holds several.

A frame that is too large for its link's ring travels in parts, which follow each other without a gap:

    u32 PART | u32 bytes of the frame behind this part | a piece of the frame
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import Any, Final, NamedTuple

from corosyncd.link.codec import TO_ENGINE, Codec
from corosyncd.link.messages import RUN, Deliver, Multicast
from corosyncd.named_tuples import maker
from corosyncd.totem import runs
from corosyncd.totem.events import RingId

Buffer = bytes | bytearray | memoryview

FRAME_BYTES: Final = 256 * 1024
"""A frame of several entries is closed before it grows past this: two frames never fill a ring."""
FRAME_MESSAGES: Final = 1024
"""Most messages in one frame, so that one frame is a bounded piece of work for its receiver."""
LARGEST_FRAME: Final = 1024 * 1024 + 64 * 1024
"""A single entry may be this large, its body included: the largest ring message (1 MiB) and what describes it."""
LARGEST_CODED_FRAME: Final = 96 * 1024 * 1024
"""The limit for other messages, which grow with clients, keys and nodes. It fits a reload that changes every key of a full map,
and the statistics of 100,000 connections."""

PART: Final = b"\xff\xff\xff\xff"
"""In the place of a whole frame's first word."""
CODED: Final = -1

HEAD: Final = struct.Struct("=4xIQ")
HEAD_SIZE: Final[int] = HEAD.size
ENTRY: Final = struct.Struct("=IiI")
ENTRY_SIZE: Final[int] = ENTRY.size
_PART_HEAD: Final = struct.Struct("=4sI")
_unpack_entry: Final = ENTRY.unpack_from


class Frame(NamedTuple):
    """The sender's ring id, and its messages in order."""

    ring_id: RingId
    messages: list[Any]


_frame: Final = maker(Frame)
_deliver: Final = maker(Deliver)
_multicast: Final = maker(Multicast)


@lru_cache(maxsize=1)
def _ring_id(head: bytes) -> RingId:
    if len(head) < HEAD_SIZE:
        raise ValueError("a frame ends inside its head")
    return RingId(*HEAD.unpack(head))


def decode(chunk: bytes, codec: Codec) -> Frame:
    """The frame that a chunk of the ring is. Raises ValueError for what no correct peer writes."""
    ring_id = _ring_id(chunk[:HEAD_SIZE])
    messages: list[Any] = []
    batch: list[Any] = []
    end, before = HEAD_SIZE, CODED
    while end < len(chunk):
        start = end + ENTRY_SIZE
        if start > len(chunk):
            raise ValueError("a frame ends inside the head of an entry")
        entry: tuple[int, int, int] = _unpack_entry(chunk, end)
        length, kind, source = entry
        end = start + length
        if end > len(chunk) or kind < CODED:
            raise ValueError(f"an entry of kind {kind} ends at byte {end} of a frame of {len(chunk)}")
        if kind == CODED:
            messages.append(codec.decode(chunk[start:end]))
        elif codec is TO_ENGINE:
            if before == CODED:
                batch = []
                messages.append(_deliver((batch,)))
            batch.append((source, kind, chunk[start:end]))
        elif kind & RUN:
            messages.append(_multicast((kind & ~RUN, runs.split(chunk[start:end]))))
        else:
            if before != kind:
                batch = []
                messages.append(_multicast((kind, batch)))
            batch.append(chunk[start:end])
        before = kind
    return _frame((ring_id, messages))


def split(frame: bytes, largest: int) -> list[Buffer]:
    """A frame in parts of at most ``largest`` bytes each."""
    step = largest - _PART_HEAD.size
    with memoryview(frame) as view:
        return [
            _PART_HEAD.pack(PART, max(0, len(frame) - begin - step)) + view[begin : begin + step]
            for begin in range(0, len(frame), step)
        ]


class Joiner:
    """Puts the parts of a frame together. ``missing`` is the number of its bytes that are still to come."""

    def __init__(self) -> None:
        """Nothing is under way."""
        self._parts = bytearray()
        self.missing = 0

    def add(self, chunk: bytes) -> bytes | None:
        """Take the next part; the frame behind the last one. Raises ValueError where the parts do not fit each other."""
        if len(chunk) <= _PART_HEAD.size:
            raise ValueError("a part of a frame is empty")
        mark, behind = _PART_HEAD.unpack_from(chunk)
        size = len(chunk) - _PART_HEAD.size
        total = len(self._parts) + size + behind
        if mark != PART or (self.missing and size + behind != self.missing) or total > LARGEST_CODED_FRAME:
            raise ValueError("a frame's parts do not fit each other")
        self._parts += memoryview(chunk)[_PART_HEAD.size :]
        self.missing = behind
        if behind:
            return None
        frame = bytes(self._parts)
        self._parts.clear()
        return frame
