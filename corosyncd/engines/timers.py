"""Timers identified by tokens. The caller supplies the current time."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from operator import itemgetter


class Timers:
    """A small set of timers, at most one per token. Timers with equal deadlines expire in the order they were armed."""

    def __init__(self) -> None:
        self._deadlines: dict[Hashable, float] = {}

    def arm(self, deadline: float, token: Hashable) -> None:
        """Arm a token's timer, replacing any previous one."""
        self.cancel(token)
        self._deadlines[token] = deadline

    def cancel(self, token: Hashable) -> None:
        """Disarm a token's timer, if there is one."""
        self._deadlines.pop(token, None)

    def next(self) -> float | None:
        """The earliest deadline, or None."""
        return min(self._deadlines.values()) if self._deadlines else None

    def expired(self, now: float) -> Iterator[Hashable]:
        """Remove and yield the expired tokens, skipping any that are re-armed or cancelled during the iteration."""
        due = [(deadline, token) for token, deadline in self._deadlines.items() if deadline <= now]
        for deadline, token in sorted(due, key=itemgetter(0)):
            if self._deadlines.get(token) == deadline:
                del self._deadlines[token]
                yield token
