"""Estimates a link's random packet loss for the operator. The ring's decisions do not use it.

A port that loses 5 % of its packets rightly stays in the ring, but leaves TCP a fiftieth of its throughput. The heartbeats
show that, given a few minutes. This module counts the short gaps among the last 240 replies, which is 4 minutes with the
standard timers. Under random loss, the share of replies that a gap follows equals the share of pings that are lost. A longer
gap is an outage, a restart or a pause, and does not count.

Seven gaps are worth reporting. 8 % loss in each direction costs 15 % of the pings, and gives seven in about 45 s. 3 % does so
in two minutes, and 0.1 % about once in a year or two. The estimate then covers only the time since the first of them, so that
it is right from the start. It returns to 0 when no ping has been lost for 150 s.

The gaps are forgotten after 140 replies in a row, or 150 s without any, so that a stray loss does not revive the report of a
repaired port. Time alone does not suffice: with a long token, 150 s hold so few heartbeats that a bad port often passes them all.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final

from corosyncd.ping_loss import REPAIRED_SECONDS, REPORTED_SHARE

WINDOW_REPLIES: Final = 240
LONGEST_GAP_PINGS: Final = 4
REPAIRED_REPLIES: Final = 140


class LossRate:
    """The short gaps among a link's latest replies."""

    def __init__(self) -> None:
        self.reported_at: float | None = None
        """When the latest gap ended that was part of a loss worth reporting."""
        self._replies, self._replied_at, self._lost_at = 0, -inf, -inf
        self._gaps: deque[int] = deque()
        """The number of replies before each gap."""

    def pong(self, lost: int, now: float) -> None:
        """Count a reply that follows this many lost pings."""
        if self._gaps and (self._replies - self._gaps[-1] > REPAIRED_REPLIES or now - self._replied_at >= REPAIRED_SECONDS):
            self._gaps.clear()
        self._replied_at = now
        if 0 < lost <= LONGEST_GAP_PINGS:
            self._gaps.append(self._replies)
            self._lost_at = now
        self._replies += 1
        if self._gaps and self._replies - self._gaps[0] > WINDOW_REPLIES:
            self._gaps.popleft()
        if self._lost_at == now and self.share(now) >= REPORTED_SHARE:
            self.reported_at = now

    def share(self, now: float) -> float:
        """Return the share of pings that are being lost at random."""
        if now - self._lost_at >= REPAIRED_SECONDS:
            return 0.0
        share = len(self._gaps) / WINDOW_REPLIES
        return share if share < REPORTED_SHARE else len(self._gaps) / (self._replies - self._gaps[0])
