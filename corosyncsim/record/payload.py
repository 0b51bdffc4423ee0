"""Self-identifying message bodies, which let any delivery be compared with what was sent.

The first four bytes encode the sender and the message number. The rest is a slice of a fixed random pattern, at an offset that
varies between messages.
"""

from __future__ import annotations

from random import Random
from struct import Struct
from typing import Final

from corosyncsim.record.history import Message
from corosyncsim.record.process import Process

SMALLEST: Final = 4
LARGEST: Final = 1_048_576 - 16
"""1 MiB less the group header. Upstream rejects larger messages."""

NODES_LIMIT: Final = 1 << 5
INCARNATIONS_LIMIT: Final = 1 << 10
EARLY_INCARNATIONS: Final = 1 << 7
"""Incarnations numbered below this can send MESSAGES_LIMIT messages.

Later ones are short-lived, and are limited to LATE_MESSAGES_LIMIT.
"""
MESSAGES_LIMIT: Final = 1 << 20
LATE_MESSAGES_LIMIT: Final = 1 << 12
_IDENTITY = Struct("<I")
_PATTERN_STRIDE: Final = 7919
_PATTERN = Random(20_240_229).randbytes(LARGEST + 128 * 1024)


def body(message: Message, size: int) -> bytes:
    """Return a message's body of ``size`` bytes. Raises ValueError if the identity or the size is out of range."""
    (node_id, incarnation), number = message.sender, message.number
    early = incarnation < EARLY_INCARNATIONS
    limit = MESSAGES_LIMIT if early else LATE_MESSAGES_LIMIT
    if not (0 < node_id < NODES_LIMIT and 0 < incarnation < INCARNATIONS_LIMIT and 0 <= number < limit):
        raise ValueError(f"message {message} cannot be encoded")
    if not SMALLEST <= size <= LARGEST:
        raise ValueError(f"a body of {size} bytes is outside {SMALLEST}..{LARGEST}")
    offset = (node_id * 31 + incarnation * 17 + number) * _PATTERN_STRIDE % (128 * 1024)
    # From EARLY_INCARNATIONS on, the incarnation field is wider. That layout is identified by its top five bits being zero.
    identity = _IDENTITY.pack(node_id << 27 | incarnation << 20 | number if early else node_id << 22 | incarnation << 12 | number)
    return identity + _PATTERN[offset : offset + size - SMALLEST]


def identity(prefix: bytes) -> Message | None:
    """Decode the identity at the start of a body. Return None if it is truncated or invalid."""
    if len(prefix) < SMALLEST:
        return None
    (word,) = _IDENTITY.unpack_from(prefix)
    node_id, incarnation, number = word >> 27, word >> 20 & 0x7F, word & 0xFFFFF
    if node_id == 0:
        node_id, incarnation, number = word >> 22, word >> 12 & 0x3FF, word & 0xFFF
        if incarnation < EARLY_INCARNATIONS:
            return None
    if node_id == 0 or incarnation == 0:
        return None
    return Message(Process(node_id, incarnation), number)
