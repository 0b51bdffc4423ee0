"""Measures the stalls that this node's clients see, whatever their cause."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final, NamedTuple

from corosyncd.totem.sequence import precedes

STALL: Final = 1.0
"""Seconds that a message must wait for its delay to count as a stall."""
PERIOD: Final = 300.0
"""Seconds for which a stall is remembered."""


class Progress(NamedTuple):
    """How far this node has come with sending and delivering."""

    synchronized: bool
    """Whether a ring is installed and has completed its sync round."""
    backlog: bool
    sent: int
    """A counter of this node's frames."""
    highest: int
    delivered: int


class StallClock:
    """Times how long a message waits to be sent and delivered, one message after another."""

    def __init__(self) -> None:
        self._stalls: deque[tuple[float, float]] = deque()
        """The start and the length of each stall in the last PERIOD."""
        self._since = inf
        self._sent = 0
        self._awaited: int | None = None

    def sample(self, progress: Progress, now: float) -> None:
        """Continue or end the current wait, or begin one."""
        if self._since == inf:
            self._since, self._sent, self._awaited = now, progress.sent, None
        if not progress.synchronized:
            self._awaited = None
        elif self._awaited is None and (not progress.backlog or progress.sent != self._sent):
            self._awaited = progress.highest
        caught_up = progress.delivered == progress.highest  # Also true if a new ring has restarted the numbers.
        if self._awaited is not None and (caught_up or not precedes(progress.delivered, self._awaited)):
            if now - self._since > STALL:
                self._stalls.append((self._since, now - self._since))
            self._since = inf
        while self._stalls and self._stalls[0][0] < now - PERIOD:
            self._stalls.popleft()

    def forget(self) -> None:
        """Discard the stalls that have ended."""
        self._stalls.clear()

    def current(self, now: float) -> float:
        """Return the seconds that the current wait has lasted."""
        return max(now - self._since, 0.0)

    def exceeds(self, timeout: float, tolerated: float, now: float) -> bool:
        """Return whether a stall has lasted ``timeout`` seconds, or stalls have recurred for as long and total ``tolerated``."""
        current = self.current(now)
        recurs = current > STALL and any(now - began >= timeout for began, _ in self._stalls)
        return current >= timeout or (recurs and current + sum(length for _, length in self._stalls) >= tolerated)
