"""Token pacing: a node whose clients send a stream of small messages holds the token briefly, to send them in larger batches.

A rotation costs every node about as much CPU time as a hundred small messages. Unpaced, a real-time executive rotates as fast
as it can, starves its clients and carries two messages per visit. See docs/internals/decisions.md.
"""

from __future__ import annotations

from math import inf
from typing import Final

STEP: Final = 0.0008
"""Seconds between two checks that the stream continues."""
LONGEST_ROTATION: Final = 0.0028
"""Seconds since the previous visit after which the token is not held. However many nodes pace, they add no more than this."""
FULL_BATCH: Final = 128 << 10
"""Queued bytes that are worth a visit immediately."""
WORTHWHILE: Final = 48
"""Messages that a paced visit must carry to justify its delay."""
SAMPLE_VISITS: Final = 32
FAILURES: Final = 4
"""Consecutive paced visits that were not worthwhile, after which pacing stops."""
BACKOFF: Final = 0.5
"""Seconds before it is tried again."""


class Pacing:
    """Holds the token only while that pays: a client that waits for its deliveries stops sending, which ends the hold."""

    __slots__ = (
        "_active",
        "_busy_visits",
        "_checked",
        "_failures",
        "_retry_at",
        "_sampled",
        "_stalled",
        "_visited_at",
        "_visits",
        "submitted",
    )

    def __init__(self) -> None:
        self.submitted = 0
        """Messages since the last visit."""
        self._active = False
        self._checked = -1
        """``submitted`` when the token was last held; -1 if it has not been held for this visit."""
        self._stalled = False
        self._failures = 0
        self._visited_at = self._retry_at = -inf
        self._visits = self._busy_visits = self._sampled = 0

    def holds(self, queued_bytes: int, now: float) -> bool:
        """Whether the token should wait for another ``STEP``."""
        if not self._active or queued_bytes >= FULL_BATCH or now - self._visited_at >= LONGEST_ROTATION:
            return False
        self._stalled = self.submitted == self._checked
        self._checked = self.submitted
        return not self._stalled

    def visited(self, now: float) -> None:
        """The visit takes place."""
        if not self._active:
            self._sample(now)
        elif self._stalled or self.submitted < WORTHWHILE:
            self._failures += 1
            if self._failures >= FAILURES:
                self._active, self._retry_at = False, now + BACKOFF
        else:
            self._failures = 0
        self._visited_at = now
        self._checked, self._stalled, self.submitted = -1, False, 0

    def _sample(self, now: float) -> None:
        """A stream fills most visits, and more than one message each: a request-reply client never does."""
        self._visits += 1
        self._sampled += self.submitted
        self._busy_visits += int(self.submitted > 0)
        if self._visits >= SAMPLE_VISITS:
            self._active = 2 * self._busy_visits > self._visits and self._sampled > self._visits and now >= self._retry_at
            self._visits = self._busy_visits = self._sampled = self._failures = 0
