"""The ring messages of closed process groups.

The layouts are in docs/protocol/services.md §3.1. Encoders return the part after the 16-byte header. Decoders take the whole
message, and raise ValueError or struct.error if it is malformed.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from corosyncd.engines import wire

SERVICE_ID: Final = 2


class Function(IntEnum):
    """Ring message functions of the service."""

    PROCESS_JOIN = 0
    PROCESS_LEAVE = 1
    JOIN_LIST = 2
    MCAST = 3
    DOWN_LIST_OLD = 4
    """Sent before Corosync 3.0; accepted and ignored."""
    DOWN_LIST = 5
    PARTIAL_MCAST = 6


_NAME: Final = "I4x128s"

_GROUP: Final = struct.Struct("<" + _NAME)
_PROCESS: Final = struct.Struct("<" + _NAME + "I4xI4x")

_JOIN_LIST_HEADER: Final = struct.Struct("<i4xi4xi4x")
_JOIN_LIST_ENTRY: Final = struct.Struct("<I4x" + _NAME)

MCAST: Final = struct.Struct("<" + _NAME + "I4xI4xI4xQ")
"""The MCAST body before the data: name length, name, message length, pid, source node, source connection."""
MCAST_DATA: Final = wire.HEADER_SIZE + MCAST.size
MCAST_VIEW: Final = struct.Struct("<16xI132xI4xI")
"""The MCAST fields that a receiver needs: name length, message length and pid. The name starts at ``NAME_VALUE``."""
NAME_VALUE: Final = 24

PARTIAL_MCAST: Final = struct.Struct("<" + _NAME + "I4xI4xI4xI4xI4xQ")
"""The PARTIAL_MCAST body before the data: name length, name, total length, fragment length, pid, type, node, connection."""
PARTIAL_MCAST_DATA: Final = wire.HEADER_SIZE + PARTIAL_MCAST.size

DOWN_LIST_SLOTS: Final = 384
_DOWN_LIST: Final = struct.Struct(f"<I4xI4x{DOWN_LIST_SLOTS}I")
_DOWN_LIST_OLD: Final = struct.Struct(f"<I4x{DOWN_LIST_SLOTS}I")

MEMBERS_IN_JOIN_LIST: Final = 7000
"""Maximum processes per node, so that its join list fits in a ring message of 1 MiB."""


class Process(NamedTuple):
    """The body of PROCESS_JOIN and PROCESS_LEAVE: a process on the sending node, and the reason."""

    name: bytes
    pid: int
    reason: int


class Partial(NamedTuple):
    """PARTIAL_MCAST: a fragment of a message of ``total`` bytes."""

    name: bytes
    total: int
    pid: int
    fragment: int
    data: bytes


def encode_process(name: bytes, pid: int, reason: int) -> bytes:
    """Encode the body of a PROCESS_JOIN or PROCESS_LEAVE."""
    return _PROCESS.pack(len(name), name, pid, reason)


def decode_process(message: bytes) -> Process:
    """Decode a PROCESS_JOIN or PROCESS_LEAVE."""
    length, value, pid, reason = _PROCESS.unpack_from(message, wire.HEADER_SIZE)
    return Process(_name(length, value), pid, reason)


def decode_group(message: bytes) -> bytes:
    """Return the group name of an MCAST or PARTIAL_MCAST."""
    return _name(*_GROUP.unpack_from(message, wire.HEADER_SIZE))


def encode_join_list(processes: Sequence[tuple[int, bytes]]) -> bytes:
    """Encode a complete JOIN_LIST of (pid, name) pairs. Unlike the other messages, it has a 24-byte response header."""
    size = _JOIN_LIST_HEADER.size + _JOIN_LIST_ENTRY.size * len(processes)
    head = _JOIN_LIST_HEADER.pack(SERVICE_ID << 16 | Function.JOIN_LIST, size, 0)
    return head + b"".join(_JOIN_LIST_ENTRY.pack(pid, len(name), name) for pid, name in processes)


def decode_join_list(message: bytes) -> list[tuple[int, bytes]]:
    """Return the (pid, name) pairs of a JOIN_LIST. The size in its header is capped at the message's length."""
    _, announced, _ = _JOIN_LIST_HEADER.unpack_from(message)
    entries = min(announced, len(message)) - _JOIN_LIST_HEADER.size
    if entries < 0 or entries % _JOIN_LIST_ENTRY.size:
        raise ValueError(f"join list of {announced} bytes in a message of {len(message)}")
    end = _JOIN_LIST_HEADER.size + entries
    found = _JOIN_LIST_ENTRY.iter_unpack(message[_JOIN_LIST_HEADER.size : end])
    return [(pid, _name(length, value)) for pid, length, value in found]


def encode_down_list(old_members: int, left: Sequence[int]) -> bytes:
    """Encode a DOWN_LIST: the previous number of members, and as many departed nodes as fit."""
    shown = left[:DOWN_LIST_SLOTS]
    return _DOWN_LIST.pack(old_members, len(shown), *shown, *(0,) * (DOWN_LIST_SLOTS - len(shown)))


def decode_down_list(message: bytes) -> tuple[int, ...]:
    """Return the departed nodes in a DOWN_LIST."""
    _, count, *slots = _DOWN_LIST.unpack_from(message, wire.HEADER_SIZE)
    return _left(count, slots)


def decode_down_list_old(message: bytes) -> tuple[int, ...]:
    """Return the departed nodes in a DOWN_LIST_OLD."""
    count, *slots = _DOWN_LIST_OLD.unpack_from(message, wire.HEADER_SIZE)
    return _left(count, slots)


def decode_partial(message: bytes) -> Partial:
    """Decode a PARTIAL_MCAST."""
    length, value, total, size, pid, fragment, _, _ = PARTIAL_MCAST.unpack_from(message, wire.HEADER_SIZE)
    if size > len(message) - PARTIAL_MCAST_DATA or size > total:
        raise ValueError(f"fragment of {size} bytes of {total} in a message of {len(message)}")
    return Partial(_name(length, value), total, pid, fragment, message[PARTIAL_MCAST_DATA : PARTIAL_MCAST_DATA + size])


def _name(length: int, value: bytes) -> bytes:
    if length > wire.CPG_NAME_MAX:
        raise ValueError(f"group name length {length}")
    return value[:length]


def _left(count: int, slots: Sequence[int]) -> tuple[int, ...]:
    if count > DOWN_LIST_SLOTS:
        raise ValueError(f"down list of {count} nodes")
    return tuple(slots[:count])
