"""The rule by which everything that corosyncd repeats, beyond Corosync's own timers, slows down while it gains nothing.

See docs/howto/networks.md, "Backing off".
"""

from __future__ import annotations

from math import inf
from typing import Final

SHARE: Final = 0.25
CALM: Final = 10.0
"""Seconds without trouble after which an episode is over."""


def backoff(shortest: float, fruitless: float, longest: float = inf) -> float:
    """Return the seconds between two attempts, given the seconds that the earlier ones have taken without any gain.

    The intervals grow exponentially, yet the end of a fault is noticed within a quarter of its length.
    """
    return max(shortest, min(SHARE * fruitless, longest))


class Episode:
    """Times trouble that keeps recurring, and paces the reactions to it."""

    def __init__(self) -> None:
        self._began = self._seen_at = self._reacted_at = -inf

    def prolong(self, now: float) -> float:
        """Record trouble, and return the seconds since the episode began."""
        if now - self._seen_at > CALM:
            self._began = now
        self._seen_at = now
        return now - self._began

    def reacts(self, longest: float, now: float) -> bool:
        """Record trouble, and return whether to react to it this time."""
        if due := now - self._reacted_at >= backoff(0.0, self.prolong(now), longest):
            self._reacted_at = now
        return due
