"""Distinguishes a lost request from a slow one, so that large messages are not retransmitted needlessly on a congested ring.

The group delivers each sender's messages in order, and the leader replies in order. So once the leader has replied to a small
probe, every earlier request has been either answered or lost. The probe fetches entries far beyond the end of the log, to which
the leader replies with an empty list.
"""

from __future__ import annotations

import math
from typing import Final

from libcpg.replication.protocol.wire import FETCH

_BEYOND: Final = 1 << 30
_PROBE_LIMIT: Final = 256


class Echo:
    """Tracks the probes that a follower has sent to its leader."""

    def __init__(self, node: int, interval: float) -> None:
        self.settled = -math.inf
        """Every request sent before this time has been either answered or lost."""
        self._interval = interval
        self._number = node * 4099  # Start at a per-node offset, since all followers see the replies.
        self._probes: dict[int, float] = {}
        self._probed_at = -math.inf

    def probe(self, last: int, now: float) -> bytes | None:
        """Return the FETCH body of a new probe, or None if the last one was sent less than an interval ago."""
        if now - self._probed_at < self._interval:
            return None
        self._number, self._probed_at = self._number + 1, now
        index = last + _BEYOND + self._number % (_BEYOND >> 4)
        self._probes[index + 1] = now
        if len(self._probes) > _PROBE_LIMIT:
            del self._probes[next(iter(self._probes))]
        return FETCH.pack(index, 0, 0)

    def answered(self, first: int) -> None:
        """Record the leader's reply to a probe, which is an empty APPEND."""
        self.settled = max(self.settled, self._probes.pop(first, -math.inf))
