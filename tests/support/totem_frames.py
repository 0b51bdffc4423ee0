"""Encodes and decodes every type of Totem frame, so that tests can build frames and compare them with captures.

The ring has no such general codec: it handles each type where it is used, and never fully decodes an ordinary mcast
(``corosyncd.totem.wire``, ``assembly`` and ``packing``). Source: docs/protocol/totem.md §1 and §2.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from struct import Struct, calcsize
from typing import Any, NamedTuple

from corosyncd.totem import wire
from corosyncd.totem.wire import FrameType, MalformedFrame, Reason


class Mcast(NamedTuple):
    """A totally ordered frame (§1.3). The payload is an encoded ``Packed`` or, if encapsulated, a whole inner frame."""

    encapsulated: int
    nodeid: int
    target_nodeid: int
    system_from: int
    seq: int
    this_seqno: int
    ring_representative: int
    ring_sequence: int
    node_id: int
    guarantee: int
    payload: bytes


class Packed(NamedTuple):
    """The payload of an ordinary mcast: chunks of messages (§2.1)."""

    version: int
    type: int
    fragmented: int
    continuation: int
    chunks: tuple[bytes, ...]


Frame = wire.OrfToken | Mcast | wire.MergeDetect | wire.MembJoin | wire.CommitToken | wire.TokenHoldCancel


def _decode_mcast(frame: bytes, swapped: bool) -> Mcast:
    if len(frame) < wire.MCAST.size:
        raise MalformedFrame(Reason.SHORT_FRAME)
    if len(frame) > wire.MAXIMUM_FRAME_SIZE:
        raise MalformedFrame(Reason.LONG_FRAME)
    return Mcast._make((*wire.MCAST.order(swapped).unpack_from(frame)[3:], frame[wire.MCAST.size :]))


def _encode_mcast(mcast: Mcast) -> bytes:
    return wire.MCAST.little.pack(wire.MAGIC, wire.VERSION, FrameType.MCAST, *mcast[:10]) + mcast.payload


_KINDS: dict[FrameType, tuple[type[Frame], wire.Layout, Callable[[bytes, bool], Frame], Callable[[Any], bytes]]] = {
    FrameType.ORF_TOKEN: (wire.OrfToken, wire.ORF_TOKEN, wire.decode_orf_token, wire.encode_orf_token),
    FrameType.MCAST: (Mcast, wire.MCAST, _decode_mcast, _encode_mcast),
    FrameType.MERGE_DETECT: (wire.MergeDetect, wire.MERGE_DETECT, wire.decode_merge_detect, wire.encode_merge_detect),
    FrameType.MEMB_JOIN: (wire.MembJoin, wire.MEMB_JOIN, wire.decode_memb_join, wire.encode_memb_join),
    FrameType.COMMIT_TOKEN: (wire.CommitToken, wire.COMMIT_TOKEN, wire.decode_commit_token, wire.encode_commit_token),
    FrameType.TOKEN_HOLD_CANCEL: (
        wire.TokenHoldCancel,
        wire.TOKEN_HOLD_CANCEL,
        wire.decode_token_hold_cancel,
        wire.encode_token_hold_cancel,
    ),
}


def classify(frame: bytes) -> tuple[FrameType, bool]:
    """Return a frame's type and whether it is byte-swapped. Raises ``MalformedFrame`` if it has no Totem header."""
    known = wire.SIGNATURES.get(frame[:4])
    if known is None or len(frame) < wire.HEADER.size:
        raise MalformedFrame(wire.header_fault(frame))
    return known


def decode(frame: bytes) -> Frame:
    """Decode any frame, in either byte order. Raises ``MalformedFrame``."""
    kind, swapped = classify(frame)
    return _KINDS[kind][2](frame, swapped)


def encode(frame: Frame, swapped: bool = False) -> bytes:
    """Encode any frame. With ``swapped``, use the opposite byte order for everything except an mcast's payload."""
    kind, layout, write = next((kind, layout, write) for kind, (cls, layout, _, write) in _KINDS.items() if type(frame) is cls)
    octets = write(frame)
    if not swapped:
        return octets
    codes, rest = [code for _, code in layout.fields], len(octets) - layout.size
    if kind is FrameType.MEMB_JOIN:
        codes += ["I"] * (rest // 4)
    elif kind is FrameType.ORF_TOKEN:
        codes += [code for _, code in wire.RETRANSMIT_ENTRY.fields] * (rest // wire.RETRANSMIT_ENTRY.size)
    elif kind is FrameType.COMMIT_TOKEN:
        members = rest // (4 + wire.COMMIT_ENTRY.size)
        codes += ["I"] * members + [code for _, code in wire.COMMIT_ENTRY.fields] * members
    return _reversed(octets, codes)


def _reversed(octets: bytes, codes: Sequence[str]) -> bytes:
    """Byte-swap the leading fields described by the struct ``codes``, leaving the rest unchanged."""
    parts, start = [], 0
    for code in codes:
        end = start + calcsize(f"<{code}")
        parts.append(octets[start:end][::-1])
        start = end
    return b"".join((*parts, octets[start:]))


def decode_packed(payload: bytes, swapped: bool = False) -> Packed:
    """Decode the payload of an ordinary mcast. Raises ``MalformedFrame`` unless the chunks fill it exactly (§2.1)."""
    if len(payload) < wire.PACKED.size:
        raise MalformedFrame(Reason.PACKING)
    *head, count = wire.PACKED.order(swapped).unpack_from(payload)
    position = wire.PACKED.size + 2 * count
    if len(payload) < position:
        raise MalformedFrame(Reason.PACKING)
    chunks = []
    for length in Struct(f"{'>' if swapped else '<'}{count}H").unpack_from(payload, wire.PACKED.size):
        chunks.append(payload[position : position + length])
        position += length
    if position != len(payload):
        raise MalformedFrame(Reason.PACKING)
    return Packed._make((*head, tuple(chunks)))


def encode_packed(packed: Packed, swapped: bool = False) -> bytes:
    """Encode the payload of an ordinary mcast."""
    head = wire.PACKED.order(swapped).pack(*packed[:4], len(packed.chunks))
    lengths = Struct(f"{'>' if swapped else '<'}{len(packed.chunks)}H").pack(*map(len, packed.chunks))
    return b"".join((head, lengths, *packed.chunks))
