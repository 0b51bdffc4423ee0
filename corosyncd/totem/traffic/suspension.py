"""Suspends the adaptation to loss while it gains nothing. See docs/howto/networks.md, "Backing off".

Behind a rate limiter, a quickly retransmitted token takes each packet that the limiter allows, and no frame ever passes.
Corosync waits for ``token_retransmit`` instead, and the limiter refills meanwhile. On a longer ring the token gets through,
and brings a new burst of retransmits in every rotation.
"""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.backoff import backoff

FUTILE: Final = 1.0
"""Seconds of rotations that gain nothing. A shallow queue also holds a frame back, but spacing helps sooner."""
LONGEST_ROTATION: Final = FUTILE / 12
"""The most that one rotation counts, because spacing, an outage or a slow host can prolong it."""
FORGIVEN: Final = 0.25
"""The share of that time which a punctual rotation cancels. Random loss spares some rotations, and a limiter none."""
SHORTEST: Final = 30.0
LONGEST: Final = 300.0


class Suspension:
    """Times the rotations for which one frame stays missing, and those that need an early retransmit while pings are lost."""

    __slots__ = ("_began", "_futile", "_until", "_visited_at", "active", "loses_pings")

    def __init__(self) -> None:
        self.active = False
        self.loses_pings = False
        """Whether the successor loses pings. The retransmits may be taking their place."""
        self._futile = 0.0
        self._visited_at = self._began = self._until = -inf

    def pings_measured(self, losing: bool) -> None:
        """Record whether the successor loses pings."""
        self.loses_pings = losing

    def visited(self, stuck: bool, late: bool, now: float) -> None:
        """Record a token visit. It is ``stuck`` if a member has held back the aru since the previous one."""
        if self.active or not (stuck or self.loses_pings):
            self._futile = 0.0
        else:
            self._futile += min(now - self._visited_at, LONGEST_ROTATION) if stuck or late else -FORGIVEN * self._futile
        self._visited_at = now
        if self._futile >= FUTILE:
            if now - self._until > SHORTEST:
                self._began = now
            self._until = now + backoff(SHORTEST, now - self._began, LONGEST)
        self.active = now < self._until
