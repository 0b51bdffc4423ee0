"""The interface of a fuzz target, and the limits that apply to every input.

A target takes one input as bytes, and raises ``Finding`` if a claim is violated. Any other exception is a failure too. Every
input starts from the same state, so it can be replayed alone. Time is measured as this thread's CPU time, which other load on the
machine does not affect.
"""

from __future__ import annotations

import re
from collections import Counter
from typing import Final, Protocol

LONGEST_CPU_SECONDS: Final = 2.0
"""CPU time limit for one input. It only detects hangs; ``bench`` measures speed."""
LARGEST_INPUT: Final = 65_536
"""The maximum input size, which covers any datagram."""
MEMORY_GROWTH_KIB: Final = 96 << 10
"""Allowed memory growth of this process over a run of any length."""


class Finding(AssertionError):
    """A claim was violated; the message names it."""


class Target(Protocol):
    """A wrapper around code that decodes external input."""

    seeds: list[bytes]
    """Valid inputs, from which mutation starts."""
    dropped: Counter[str]
    """Counts of the input that the code under test dropped, by reason."""

    def run(self, data: bytes) -> None:
        """Run one input. Raises Finding."""


def claim(holds: bool, what: str) -> None:
    """Raise Finding unless the claim holds."""
    if not holds:
        raise Finding(what)


def without_numbers(reason: str) -> str:
    """Strip numbers and details from a reason, so that similar reasons are counted together."""
    return re.sub(r" at word.*| a ring of.*|:.*|-?\b[0-9]+ ?", "", reason).strip()
