"""The supervisor's view of quorum. It reconnects after a daemon restart, and assumes no quorum while disconnected.

Source: sam_overview(3), docs/protocol/client-api.md §7.2.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Final

from coroipc.errors import CorosyncError
from libquorum import Quorum, QuorumNotification, QuorumNotificationV0, Track

RECONNECT_SECONDS: Final = 1.0
"""The delay before reconnecting after a disconnection or a failed attempt."""


def _notified(quorum: Quorum) -> Iterator[bool]:
    """Yield the quorum state from each queued notification, oldest first."""
    for event in quorum.events(0.0):
        if isinstance(event, (QuorumNotification, QuorumNotificationV0)):
            yield event.quorate


class QuorumWatch:
    """Tracks whether the local partition is quorate."""

    def __init__(self, connect: Callable[[], Quorum]) -> None:
        """Connect. Raises LibraryError, TryAgain, AccessDenied."""
        self._connect = connect
        self.connection: Quorum | None = None
        """The connection to the quorum service; None while disconnected."""
        self.quorate = False
        self.deadline: float | None = None
        """The time of the next reconnection attempt, if one is scheduled."""
        self._open()

    def look(self, now: float) -> list[bool]:
        """Process pending events or reconnect if due, and return the successive changes of ``quorate``.

        Quorum that was lost and has already returned counts as two changes, since other nodes may have acted in between.
        """
        changes: list[bool] = []
        before = self.quorate
        try:
            if self.connection is not None:
                changes.extend(_notified(self.connection))
            elif self.deadline is None or now >= self.deadline:
                self._open()
                changes.append(self.quorate)
        except CorosyncError:
            self.close()
            self.deadline = now + RECONNECT_SECONDS
            changes.append(False)
        changes = [after for earlier, after in pairwise([before, *changes]) if after != earlier]
        self.quorate = changes[-1] if changes else before
        return changes

    def close(self) -> None:
        """Close the connection."""
        self.quorate = False
        if self.connection is not None:
            self.connection.close()
            self.connection = None

    def _open(self) -> None:
        self.connection = quorum = self._connect()
        try:
            quorum.trackstart(Track.CHANGES)  # Subscribe before querying, so that no change is missed.
            self.quorate = quorum.getquorate()
            # Queued notifications may predate that reply, so consume them now. If read later, they could look like a loss of
            # quorum.
            for quorate in _notified(quorum):
                self.quorate = quorate
        except BaseException:
            self.close()
            raise
        self.deadline = None
