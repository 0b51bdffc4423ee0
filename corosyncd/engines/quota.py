"""How many things of one kind the programs of one user may hold of an engine together, however many connections they have."""

from __future__ import annotations

from collections import Counter


class Quota:
    """Counts what each user's programs hold. Root's are counted and never refused."""

    def __init__(self, limit: int) -> None:
        """``limit`` is for each user."""
        self._limit = limit
        self._held: Counter[int] = Counter()

    def take(self, uid: int) -> bool:
        """One more for that user; False where it has as many as it may."""
        if uid and self._held[uid] >= self._limit:
            return False
        self._held[uid] += 1
        return True

    def give_back(self, uid: int, count: int = 1) -> None:
        """The user's programs hold so many fewer."""
        self._held[uid] -= count
        if not self._held[uid]:
            del self._held[uid]
