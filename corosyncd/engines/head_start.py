"""Gives clients time to read the events of an activation, before the next service sends its own.

dlm_controld needs cpg's event before quorum's, but takes quorum's first if both are waiting. Corosync is idle for some token
rotations between the two, whereas our real-time engines can occupy the client's CPU throughout.
See docs/reference/failover.md "The order of notifications".
"""

from __future__ import annotations

from typing import Final

from corosyncd.engines.clients import Clients
from corosyncd.engines.engine import Client

POLL_INTERVAL: Final = 0.002
LIMIT: Final = 0.05
"""The longest wait, in seconds. It also delays a loss of quorum, so it must stay well below the ring's merge wait."""


class HeadStart:
    """The clients that an activation waits for."""

    def __init__(self, clients: Clients) -> None:
        self._clients = clients
        self._awaited: list[Client] = []
        self._deadline = 0.0

    def give(self, client: Client, now: float) -> None:
        """Wait for a client. It may send meanwhile, because one that is retrying a refused message reads nothing."""
        self._awaited.append(client)
        self._deadline = now + LIMIT
        self._clients.buffer_requests(client, True)

    def is_over(self, now: float) -> bool:
        """Return whether the clients have read all their events, or the time is up."""
        return now >= self._deadline or not any(self._clients.has_unread_events(client) for client in self._awaited)

    def end(self) -> None:
        """Stop waiting, and restore the clients' flow control."""
        for client in self._awaited:
            self._clients.buffer_requests(client, False)
        self._awaited.clear()
