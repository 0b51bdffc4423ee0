"""Detects a link that loses packets while another link to the same host does not, using bursts of ordinary pings."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

BURST: Final = 8
"""Pings per link and burst."""
LOSSY_BURSTS: Final = 3
"""Consecutive bursts in which a link must lose pings while another loses none."""
CLEAN_BURSTS: Final = 5
"""Number of consecutive bursts without loss after which a lossy link is used again."""
HOLD_DOWN: Final = 30.0
"""Seconds after its last loss before a lossy link is tested again."""


class LinkQuality:
    """Tracks whether one link is lossy."""

    def __init__(self) -> None:
        self.lossy = False
        self.retest_at = 0.0
        self.unanswered = 0
        """The replies that the last burst lacks. Its first lost ping ends it."""
        self._streak = 0

    def in_doubt(self, now: float) -> bool:
        """Return whether another burst may change the verdict."""
        return self._streak > 0 or (self.lossy and now >= self.retest_at)

    def evaluate(self, others: Sequence[LinkQuality], now: float) -> bool:
        """Evaluate a burst against the peer's other links; return whether ``lossy`` has changed."""
        if self.unanswered:
            self.retest_at = now + HOLD_DOWN
        if self.lossy:
            contradicted = now >= self.retest_at
        else:
            contradicted = self.unanswered > 0 and any(not other.unanswered for other in others)
        self._streak = self._streak + 1 if contradicted else 0
        if self._streak < (CLEAN_BURSTS if self.lossy else LOSSY_BURSTS):
            return False
        self.lossy = not self.lossy
        self._streak = 0
        return True
