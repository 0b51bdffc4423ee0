"""The holder's side of ``leases``."""

from __future__ import annotations

import math
from typing import Final

from libcpg.replication.wire import LEASE_VALUES, LeaseItem, LeaseKind

REQUESTS_LIMIT: Final = 1024
"""The number of requests that are remembered. The echo of an earlier one extends nothing."""


class Lease:
    def __init__(self, incarnation: int, needed: int) -> None:
        self._needed = needed
        self.asking = 0.0
        """The duration in the latest request; 0 if this replica wants no lease."""
        self._serial = incarnation % LEASE_VALUES  # So that an echo for a predecessor matches nothing.
        self._requests: dict[int, float] = {}
        """When the lease of each recent request would end, by serial number."""
        self._granted: dict[int, float] = {}
        """Until when each node has promised to wait."""

    @property
    def valid_until(self) -> float:
        return sorted(self._granted.values())[-self._needed] if 0 < self._needed <= len(self._granted) else -math.inf

    def echoed(self, node: int, serial: int) -> None:
        if serial in self._requests:
            self._granted[node] = self._requests[serial]

    def request(self, duration: float, now: float) -> LeaseItem:
        if duration < self.asking:
            self._granted = {node: min(until, now + duration) for node, until in self._granted.items()}
            self._requests.clear()
        self.asking, self._serial = duration, (self._serial + 1) % LEASE_VALUES
        if duration:
            self._requests[self._serial] = now + duration
            self._requests.pop((self._serial - REQUESTS_LIMIT) % LEASE_VALUES, None)
        return LeaseItem(LeaseKind.REQUEST, self._serial, math.ceil(duration * 1000))
