"""Frames of a link: a msgpack head with messages, and the raw bodies of ring messages behind it.

    u32 length of the head | msgpack [representative, sequence, [entry, ...]] | body | body | ...

The first two numbers are the ring id that the sender saw last. An entry is a message as ``codec`` writes it. Only DELIVER (to an
engine) and MULTICAST (to the executive) own bodies, in their order; the entry has the lengths:

    [DELIVER, [source, function, length, source, function, length, ...]]
    [MULTICAST, class, [length, ...]]

A frame that is too large for its link's ring travels in parts, which follow each other without a gap:

    u32 PART | u32 bytes of the frame behind this part | a piece of the frame
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple

from msgpack import Packer, unpackb

from corosyncd.link.codec import TO_ENGINE, Codec, pack
from corosyncd.link.messages import Deliver, Multicast
from corosyncd.totem.events import RingId

Buffer = bytes | bytearray | memoryview

FRAME_BYTES: Final = 256 * 1024
"""A frame of several entries is closed before it grows past this: two frames never fill a ring."""
FRAME_MESSAGES: Final = 1024
"""Most ring messages in one frame, so that one frame is a bounded piece of work for its receiver."""
LARGEST_FRAME: Final = 1024 * 1024 + 64 * 1024
"""A single entry may be this large, its body included: the largest ring message (1 MiB) and what describes it."""

PART: Final = b"\xff\xff\xff\xff"
"""In the place of a head's length, which is never so large."""

_PACKER: Final = Packer()
_HEAD_LENGTH: Final = struct.Struct("=I")
_PART_HEAD: Final = struct.Struct("=4sI")
_MAXIMUM_NODE_ID: Final = 0xFFFFFFFF
_MAXIMUM_SEQUENCE: Final = 0xFFFFFFFFFFFFFFFF


class Frame(NamedTuple):
    """The sender's ring id, and its messages in order."""

    ring_id: RingId
    messages: list[Any]


@lru_cache(maxsize=16)
def _head_start(ring_id: RingId, entries: int) -> bytes:
    array = _PACKER.pack_array_header
    return b"".join((array(3), pack(ring_id[0]), pack(ring_id[1]), array(entries)))


@lru_cache(maxsize=1, typed=True)
def _ring_id(representative: object, sequence: object) -> RingId:
    if type(representative) is not int or type(sequence) is not int:
        raise TypeError("a ring id is two numbers")
    if not (0 <= representative <= _MAXIMUM_NODE_ID and 0 <= sequence <= _MAXIMUM_SEQUENCE):
        raise ValueError("no ring id")
    return RingId(representative, sequence)


def pack_head(ring_id: RingId, entries: Sequence[bytes]) -> bytes:
    """The length word and the head of a frame, from entries as msgpack."""
    head = _head_start(ring_id, len(entries)) + b"".join(entries)
    return _HEAD_LENGTH.pack(len(head)) + head


def decode(chunk: bytes, codec: Codec) -> Frame:
    """The frame that a chunk of the ring is. Raises ValueError for what no correct peer writes."""
    if len(chunk) < _HEAD_LENGTH.size:
        raise ValueError("a frame ends inside its length word")
    offset: int = _HEAD_LENGTH.size + _HEAD_LENGTH.unpack_from(chunk)[0]
    if offset > len(chunk):
        raise ValueError("a frame ends inside its head")

    try:
        representative, sequence, entries = unpackb(chunk[_HEAD_LENGTH.size : offset], unicode_errors="surrogateescape")
        ring_id = _ring_id(representative, sequence)
        messages: list[Any] = []
        for entry in entries:
            if entry[0] != codec.carrier:
                messages.append(codec.decode(entry))
                continue
            words: list[int] = entry[-1]
            if codec is TO_ENGINE:
                batch = []
                for index in range(0, len(words), 3):
                    batch.append((words[index], words[index + 1], _body(chunk, offset, words[index + 2])))
                    offset += words[index + 2]
                messages.append(Deliver(batch))
            else:
                bodies = []
                for length in words:
                    bodies.append(_body(chunk, offset, length))
                    offset += length
                messages.append(Multicast(entry[1], bodies))
    except (LookupError, TypeError, ValueError) as error:
        raise ValueError(f"the head of a frame cannot be read: {error}") from error
    if offset != len(chunk):
        raise ValueError(f"the messages of a frame own {offset} bytes of its {len(chunk)}")
    return Frame(ring_id, messages)


def _body(chunk: bytes, offset: int, length: int) -> bytes:
    if length < 0:
        raise ValueError("a body of negative length")
    return chunk[offset : offset + length]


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
        if mark != PART or (self.missing and size + behind != self.missing) or len(self._parts) + size + behind > LARGEST_FRAME:
            raise ValueError("a frame's parts do not fit each other")
        self._parts += memoryview(chunk)[_PART_HEAD.size :]
        self.missing = behind
        if behind:
            return None
        frame = bytes(self._parts)
        self._parts.clear()
        return frame
