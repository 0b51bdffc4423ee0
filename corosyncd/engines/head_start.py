"""Gives clients time to read the events of an activation, before the next service sends its own.

dlm_controld needs cpg's event before quorum's, but takes quorum's first if both are waiting. Corosync is idle for some token
rotations between the two, whereas our real-time processes can occupy the client's CPU throughout.
See docs/reference/failover.md "The order of notifications".
"""

from __future__ import annotations

from typing import Final

from corosyncd.engines.clients import Clients
from corosyncd.engines.engine import Client

POLL_INTERVAL: Final = 0.005
MAJORITY_LIMIT_MS: Final = 500
"""The longest wait in a ring that is sure to keep quorum. Pacemaker and DLM have needed half of it on very slow hosts."""
LIMIT_MS: Final = 50
"""The longest wait in any other ring, where it can delay a loss of quorum. It must leave most of the merge wait to the round."""


class HeadStart:
    """The clients that an activation waits for."""

    def __init__(self, clients: Clients) -> None:
        self._clients = clients
        self._awaited: dict[Client, int] = {}
        """The number of events that each must have read."""
        self._deadline = 0.0

    def begin(self, now: float, has_majority: bool) -> None:
        """Set the deadline for an activation that starts now."""
        self._deadline = now + (MAJORITY_LIMIT_MS if has_majority else LIMIT_MS) / 1000

    def give(self, client: Client) -> None:
        """Wait for a client to read its events so far. It may send meanwhile, since it reads nothing while it retries."""
        self._awaited[client] = self._clients.event_count(client)
        self._clients.buffer_requests(client, True)

    def is_over(self, now: float) -> bool:
        """Return whether the clients have read those events, or the time is up."""
        return now >= self._deadline or all(self._clients.has_read(client, count) for client, count in self._awaited.items())

    def end(self) -> None:
        """Stop waiting, and restore the clients' flow control."""
        for client in self._awaited:
            self._clients.buffer_requests(client, False)
        self._awaited.clear()
