"""How many things of one kind the programs of one user may hold of an engine together, however many connections they have."""

from __future__ import annotations

from collections import Counter


class Quota:
    """Counts what each user's programs hold. Root's are counted and never refused."""

    def __init__(self, limit: int) -> None:
        """``limit`` is for each user."""
        self._limit = limit
        self._held: Counter[int] = Counter()

    def take(self, account: int) -> bool:
        """One more for that user; False where it has as many as it may."""
        if account and self._held[account] >= self._limit:
            return False
        self._held[account] += 1
        return True

    def give_back(self, account: int, count: int = 1) -> None:
        """The user's programs hold so many fewer."""
        self._held[account] -= count
        if not self._held[account]:
            del self._held[account]
