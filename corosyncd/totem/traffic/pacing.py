"""Token pacing: a node whose clients send a stream of small messages holds the token briefly, to send them in larger batches.

A rotation costs as much CPU time as dozens of small messages. Unpaced, a real-time executive rotates as fast as it can, starves
its clients and carries two messages per visit. See docs/internals/decisions.md.
"""

from __future__ import annotations

from math import inf
from typing import Final

PERIOD: Final = 0.0025
"""Seconds between two paced visits. However many nodes pace, they stretch a rotation to no more than this."""
FULL_BATCH: Final = 128 << 10
"""Queued bytes that justify an immediate visit."""
SAMPLE_VISITS: Final = 32
"""Number of unpaced visits over which the baseline message rate is measured."""
SAMPLE_TIME: Final = 0.1
STREAM: Final = 8
"""A sample within ``SAMPLE_TIME`` shows a stream if this many of the node's messages joined another in waiting for a visit.

The rate does not show it: a starved sender manages less than one message per visit.
"""
REVIEW_VISITS: Final = 8
"""Paced visits between reviews. With fewer, a sender that waits for the CPU of a busy host would seem to have stopped."""
WORTHWHILE: Final = 16
"""Minimum average number of messages per paced rotation for pacing to continue."""
EARLY_RATIO: Final = 0.8
GAIN: Final = 1.05
"""Multiple of the baseline message rate that pacing must achieve to continue.

During the first ``SAMPLE_TIME``, when the measurement is noisy, ``EARLY_RATIO`` applies instead.
"""
TERM: Final = 1.0
"""Seconds after which the baseline is measured again."""
SHORTEST_BACKOFF: Final = 0.1
LONGEST_BACKOFF: Final = 10.0


class Pacing:
    """Decides when to delay the token.

    A node paces only while that raises the message rate, which it does not if the senders wait for their deliveries.
    It measures the whole ring's rate, because its delay affects every sender, and its own share of the traffic fluctuates.
    """

    __slots__ = (
        "_backoff",
        "_baseline",
        "_began",
        "_first",
        "_joined",
        "_retry_at",
        "_reviewed",
        "_sampled",
        "_submitted",
        "_visits",
        "until",
    )

    def __init__(self) -> None:
        self.until = -inf
        """A token that arrives before this time is held until then."""
        self._baseline = 0.0
        """Messages per second without pacing; 0 while the node does not pace."""
        self._sampled = 0.0
        """The rate in the previous sample; 0 if that was not a stream."""
        self._backoff = SHORTEST_BACKOFF
        self._retry_at = self._began = -inf
        self._submitted = 0
        """Messages since the last visit."""
        self._visits = self._joined = 0
        self._first = self._reviewed = 0
        """The ring's message count when the measurement began, and at its last review."""

    def count(self, messages: int) -> None:
        """Count submitted messages."""
        self._submitted += messages

    def visited(self, delivered: int, now: float) -> None:
        """Record a token visit, and decide whether to pace the next one. ``delivered`` counts the ring's messages so far."""
        self._visits += 1
        if self._submitted:
            self._joined += self._submitted - 1
            self._submitted = 0
        if not self._baseline:
            if self._visits >= SAMPLE_VISITS:
                self._sample(delivered, now)
        elif self._visits % REVIEW_VISITS == 0:
            self._review(delivered, now)
        self.until = now + PERIOD if self._baseline else -inf

    def _sample(self, delivered: int, now: float) -> None:
        elapsed = now - self._began
        streaming = self._joined >= STREAM and 0 < elapsed < SAMPLE_TIME
        rate = (delivered - self._first) / elapsed if streaming else 0.0
        # Take the better of two samples. One that includes idle time, as a stream's first does, makes any delay seem to pay.
        before, self._sampled = self._sampled, rate
        self._begin(max(before, rate) if before and rate and now >= self._retry_at else 0.0, delivered, now)

    def _review(self, delivered: int, now: float) -> None:
        elapsed = now - self._began
        recent, self._reviewed = delivered - self._reviewed, delivered
        required = self._baseline * elapsed * (EARLY_RATIO if elapsed < SAMPLE_TIME else GAIN)
        pays = delivered - self._first >= required
        if pays and recent >= WORTHWHILE * REVIEW_VISITS and elapsed < TERM:
            return
        if pays and elapsed >= SAMPLE_TIME:
            self._backoff = SHORTEST_BACKOFF
        else:
            self._retry_at = now + self._backoff
            self._backoff = min(2 * self._backoff, LONGEST_BACKOFF)
        self._begin(0.0, delivered, now)

    def _begin(self, baseline: float, delivered: int, now: float) -> None:
        self._baseline, self._began = baseline, now
        self._first = self._reviewed = delivered
        self._visits = self._joined = 0
