"""Measures the share of a link's pings that are lost, and tells lasting loss from an outage, congestion or a slow peer.

A ping counts as lost only once a later one has been answered. A paused or overloaded peer answers late, and so loses none.
A full queue delays the pings that it does not drop, so losses next to a late reply do not count either.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final

WINDOW: Final = 64
"""The number of pings over which the loss is measured."""
LONGEST_GAP: Final = 12
"""At most this many consecutive losses count, so that one outage of any length stays below ``LOSSY``."""
SUSPECT: Final = 2
"""Losses in the window from which a link is worth extra pings."""
LOSSY: Final = 14
"""Losses in the window from which a link is lossy: 22 % of the round trips."""
QUEUE_DELAY: Final = 0.05
"""Seconds by which a reply must exceed the fastest one to count as late."""
DRIFT: Final = 0.001
"""Seconds per second by which the fastest reply ages, because a route can become longer."""
MEMORY: Final = 60.0
"""Seconds without a pong after which the measurement is discarded."""
PENDING_LIMIT: Final = 1024
"""Maximum number of unanswered pings that are remembered."""
_ROUNDING: Final = 1e-6


class LossMeter:
    """The outcomes of a link's latest pings."""

    def __init__(self) -> None:
        self.lost = 0
        """The number of lost pings in the window."""
        self.missed = 0
        """The same, including the pings that an outage or a full queue may explain."""
        self._outcomes: deque[bool] = deque(maxlen=WINDOW)
        self._uncapped: deque[bool] = deque(maxlen=WINDOW)
        self._pending: deque[float] = deque(maxlen=PENDING_LIMIT)
        self._answered_at = 0.0
        self._fastest = self._latency = inf

    def ping(self, now: float) -> None:
        """Record a ping."""
        self._pending.append(now)
        if self.lost and now - self._answered_at > MEMORY:
            self._outcomes.clear()
            self._uncapped.clear()
            self.lost = self.missed = 0

    def pong(self, sent_at: float, now: float) -> None:
        """Record the reply to the ping of ``sent_at``. A duplicate or overtaken reply is ignored."""
        pending, gap = self._pending, 0
        while pending and pending[0] < sent_at - _ROUNDING:
            pending.popleft()
            gap += 1
        if pending and pending[0] <= sent_at + _ROUNDING:
            pending.popleft()
            previous, self._latency = self._latency, now - sent_at
            self._fastest = min(self._fastest + DRIFT * (now - self._answered_at), self._latency)
            prompt = max(previous, self._latency) < self._fastest + QUEUE_DELAY  # Never true of the first reply.
            self._outcomes.extend([True] * min(gap, LONGEST_GAP if prompt else 0) + [False])
            self._uncapped.extend([True] * (gap if previous < inf else 0) + [False])  # The peer may have started just now.
            self.lost, self.missed, self._answered_at = self._outcomes.count(True), self._uncapped.count(True), now

    def unanswered(self) -> int:
        """Return how many pings in the window may be lost. If replies are rare, ``lost`` needs many seconds to catch up."""
        return min(self.missed + len(self._pending), WINDOW)

    def refused(self) -> None:
        """Forget the unanswered pings: they met a closed port or a firewall."""
        self._pending.clear()
