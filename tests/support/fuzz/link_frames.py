"""Builds engine link frames from raw entries, which need not be valid messages."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from corosyncd.link.codec import Codec
from corosyncd.link.frames import CODED, ENTRY, HEAD
from corosyncd.link.messages import Deliver, Multicast
from corosyncd.totem.events import RingId


def entry(content: bytes, kind: int = CODED, source: int = 0) -> bytes:
    """Encode one frame entry."""
    return ENTRY.pack(len(content), kind, source) + content


def entries_of(codec: Codec, message: Any) -> bytes:
    """Encode a message as frame entries."""
    if isinstance(message, Multicast):
        return b"".join(entry(body, message.kind) for body in message.bodies)
    if isinstance(message, Deliver):
        return b"".join(entry(body, function, source) for source, function, body in message.messages)
    return entry(codec.encode(message))


def frame_of(ring_id: RingId, entries: Iterable[bytes]) -> bytes:
    """Build a frame from these entries."""
    return HEAD.pack(*ring_id) + b"".join(entries)
