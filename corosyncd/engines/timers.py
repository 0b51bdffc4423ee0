"""Timers by token, without a clock: the time comes in, the next deadline goes out."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from operator import itemgetter


class Timers:
    """At most one timer a token; the earliest deadline first, equal ones in the order of arming. An engine has few."""

    def __init__(self) -> None:
        """Nothing is armed."""
        self._deadlines: dict[Hashable, float] = {}

    def arm(self, deadline: float, token: Hashable) -> None:
        """Arm a token's timer; it replaces the one before."""
        self.cancel(token)
        self._deadlines[token] = deadline

    def cancel(self, token: Hashable) -> None:
        """Disarm a token's timer, if there is one."""
        self._deadlines.pop(token, None)

    def next(self) -> float | None:
        """The earliest deadline, or None."""
        return min(self._deadlines.values()) if self._deadlines else None

    def expired(self, now: float) -> Iterator[Hashable]:
        """Take the tokens whose deadlines have come; one armed or cancelled meanwhile is not among them."""
        due = [(deadline, token) for token, deadline in self._deadlines.items() if deadline <= now]
        for deadline, token in sorted(due, key=itemgetter(0)):
            if self._deadlines.get(token) == deadline:
                del self._deadlines[token]
                yield token
