"""Fuzzes the Totem frame decoders. A frame must raise MalformedFrame or re-encode to the same bytes."""

from __future__ import annotations

from collections import Counter

from corosyncd.totem import wire
from tests.support.fuzz import corpus
from tests.support.fuzz.target import claim
from tests.support.totem_frames import Mcast, decode, decode_packed, encode, encode_packed


class FramesTarget:
    """Runs ``decode`` on a datagram, and ``decode_packed`` on an mcast's payload."""

    def __init__(self) -> None:
        self.seeds = list(corpus.datagrams())
        self.dropped: Counter[str] = Counter()

    def run(self, data: bytes) -> None:
        """Decode and re-encode one datagram."""
        try:
            frame = decode(data)
        except wire.MalformedFrame as fault:
            self.dropped[fault.reason] += 1
            return
        swapped = data[0] != wire.MAGIC & 0xFF
        again = encode(frame, swapped)
        claim(data.startswith(again), f"{type(frame).__name__} encodes to other bytes than it was decoded from")
        if isinstance(frame, Mcast):
            try:
                packed = decode_packed(frame.payload, swapped)
            except wire.MalformedFrame as fault:
                self.dropped[fault.reason] += 1
                return
            claim(encode_packed(packed, swapped) == frame.payload, "packed messages encode to other bytes")
