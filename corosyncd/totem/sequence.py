"""Comparison and iteration of Totem's wrapping 32-bit sequence numbers.

Frame, token and aru numbers are all compared this way, so 0xffffffff precedes 0. Source: docs/protocol/totem.md §3.2.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

MASK: Final = 0xFFFFFFFF
BEFORE_ZERO: Final = 0xFFFFFFFF
"""The number that precedes 0: the initial ``token_seq`` of a ring."""
_HALF: Final = 0x80000000
_SHIFT: Final = 0x10000


def precedes(first: int, second: int) -> bool:
    """Return whether ``first`` comes before ``second``, allowing for wraparound as upstream does."""
    if first > _HALF or second > _HALF:
        return ((first - _SHIFT) & MASK) < ((second - _SHIFT) & MASK)
    return first < second


def range_after(first: int, last: int) -> Iterator[int]:
    """Yield the sequence numbers after ``first``, up to and including ``last``."""
    while first != last:
        first = (first + 1) & MASK
        yield first


def lower(first: int, second: int) -> int:
    """Return the earlier of two sequence numbers."""
    return first if precedes(first, second) else second
