"""Test messages that let read-only clients, which cannot join a group, check that the ring is delivering.

A ping is an empty message to a group without members, so every node discards it, including nodes that run Corosync.
"""

from __future__ import annotations

from math import inf
from typing import Final

from corosyncd.engines.cpg import wire
from corosyncd.engines.engine import Host

GROUP: Final = b"corosyncd-ping"
PINGS_PER_SECOND: Final = 10


class Pinger:
    """Sends pings. All clients share a single ping in flight, so they cannot overload the ring."""

    def __init__(self, host: Host) -> None:
        self.delivered = 0
        """The number of this node's pings that have been delivered."""
        self._host = host
        self._in_flight = False
        self._sent_at = -inf

    def send(self) -> None:
        """Send a ping, unless one is in flight or was sent a moment ago."""
        host = self._host
        if not self._in_flight and host.now() >= self._sent_at + 1 / PINGS_PER_SECOND:
            self._in_flight, self._sent_at = True, host.now()
            host.multicast(wire.Function.MCAST, (wire.MCAST.pack(len(GROUP), GROUP, 0, 0, host.node_id, 0),))

    def deliver(self, source: int) -> None:
        """Count a delivered ping if this node sent it."""
        if source == self._host.node_id:
            self._in_flight = False
            self.delivered += 1

    def ring_changed(self) -> None:
        """Stop waiting for a ping of the previous ring."""
        self._in_flight = False
