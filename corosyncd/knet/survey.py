"""Schedules the ping bursts of ``quality``: only while the ring reports loss, and within a fixed budget."""

from __future__ import annotations

from collections.abc import Collection
from math import inf
from typing import Final

from corosyncd.knet.host import KnetHost
from corosyncd.knet.link import Link
from corosyncd.knet.quality import BURST

SURVEY_SECONDS: Final = 2.0
"""How long links are tested after a reported loss."""
HOSTS_PER_TICK: Final = 2


class Survey:
    """Tests a few hosts on each heartbeat tick, in turn."""

    def __init__(self) -> None:
        self.stamp = 0
        """Identifies the current burst's pings: a negative time, which no heartbeat has."""
        self._until = -inf
        self._turn = 0
        self._tested: list[list[Link]] = []

    def loss_seen(self, now: float) -> None:
        """Start or prolong the survey."""
        self._until = now + SURVEY_SECONDS

    def evaluate(self, now: float) -> list[Link]:
        """Evaluate the previous burst; returns the links whose verdict has changed."""
        return [link for links in self._tested for link in links if link.quality.evaluate([each.quality for each in links], now)]

    def next_burst(self, hosts: Collection[KnetHost], now: float) -> list[Link]:
        """Return the links on which to send a burst of pings now."""
        candidates = []
        for host in hosts:
            links = [link for link in host.links.values() if link.connected]
            retest = any(link.quality.lossy and now >= link.quality.retest_at for link in links)
            if len(links) > 1 and (retest or now < self._until):
                candidates.append(links)
        self._turn = (self._turn + HOSTS_PER_TICK) % max(len(candidates), 1)
        self._tested = (candidates[self._turn :] + candidates[: self._turn])[:HOSTS_PER_TICK]
        self.stamp -= 1
        burst = [link for links in self._tested for link in links]
        for link in burst:
            link.quality.unanswered = BURST
        return burst
