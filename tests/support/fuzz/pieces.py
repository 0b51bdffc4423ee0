"""Inputs made of length-prefixed pieces, so that corrupting the content of one leaves the others intact."""

from __future__ import annotations

from collections.abc import Iterable


def joined(pieces: Iterable[bytes]) -> bytes:
    """Join pieces of at most 65,535 bytes into one input."""
    return b"".join(len(piece).to_bytes(2, "little") + piece for piece in pieces)


def cut(data: bytes, most: int) -> list[bytes]:
    """Split an input into at most ``most`` pieces. The last one may be truncated."""
    pieces: list[bytes] = []
    position = 0
    while position + 2 <= len(data) and len(pieces) < most:
        size = int.from_bytes(data[position : position + 2], "little")
        pieces.append(data[position + 2 : position + 2 + size])
        position += 2 + size
    return pieces
