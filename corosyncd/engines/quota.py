"""Per-user limits on an engine's resources, counted across all of a user's connections."""

from __future__ import annotations

from collections import Counter


class Quota:
    """Counts one kind of resource per user. Root is counted but never refused."""

    def __init__(self, limit: int) -> None:
        """``limit`` applies to each user separately."""
        self._limit = limit
        self._held: Counter[int] = Counter()

    def take(self, account: int) -> bool:
        """Charge one unit to an account. Return False if it has reached the limit."""
        if account and self._held[account] >= self._limit:
            return False
        self._held[account] += 1
        return True

    def give_back(self, account: int, count: int = 1) -> None:
        """Return ``count`` units to an account."""
        self._held[account] -= count
        if not self._held[account]:
            del self._held[account]
