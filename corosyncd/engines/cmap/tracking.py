"""Clients' trackers on the map and on the statistics.

Source: cmap_track_add(3), docs/protocol/client-api.md §2.3 and §2.5.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from coroipc.errors import Status
from coroipc.layouts import encode
from corosyncd.engines.cmap.connection import CmapConnection
from corosyncd.engines.cmap.notifier import Notifier
from corosyncd.engines.engine import Host
from corosyncd.icmap.changes import KeyChange, Track
from corosyncd.icmap.trackers import MAXIMUM_TRACKERS, Trackers
from corosyncd.icmap.values import NO_VALUE, Value
from libcmap.messages import Notification, readdressed

TRACKERS_OF_ONE_CLIENT = 1024
TRACKERS_OF_ONE_USER = 2048
NOTIFICATIONS_OF_ONE_USER = 1 << 20
"""The limit on a user's notification backlog. Beyond it, that user's tracking clients are disconnected."""
_NOT_COMPARED = ("stats.ipcs.service", "stats.schedmiss.")
_SEARCH_BYTES = 1024
"""The cost of finding a change's trackers, expressed in bytes so that it can be charged to the notifier's budget."""


class Tracking:
    """The trackers of all clients on one map."""

    def __init__(self, host: Host, notifier: Notifier) -> None:
        self._host = host
        self._notifier = notifier
        self._by_user: dict[int, Trackers] = {}
        self._owners: dict[int, CmapConnection] = {}
        self._last = 0

    def __len__(self) -> int:
        return len(self._owners)

    def __contains__(self, handle: int) -> bool:
        return handle in self._owners

    def add(self, connection: CmapConnection, handle: int, name: str, flags: int, instance: int) -> int:
        """Add a client's tracker and return a status. Handles must increase from call to call.

        Fails with INVALID_PARAM for unknown flags, and NO_RESOURCES at a limit.
        """
        account = connection.client.account
        trackers = self._by_user.get(account) or Trackers()
        if (
            len(connection.trackers) >= TRACKERS_OF_ONE_CLIENT
            or (account and len(trackers) >= TRACKERS_OF_ONE_USER)
            or len(self._owners) >= MAXIMUM_TRACKERS
        ):
            return Status.NO_RESOURCES
        status = trackers.add(handle, name or None, flags)
        if status == Status.OK:
            self._by_user[account] = trackers
            self._last = handle
            self._owners[handle] = connection
            connection.trackers[handle] = instance
        return status

    def remove(self, connection: CmapConnection, handle: int) -> int | None:
        """Remove a client's tracker. Return the client's handle for it, or None if it does not exist."""
        instance = connection.trackers.pop(handle, None)
        if instance is not None:
            trackers = self._by_user[connection.client.account]
            trackers.remove(handle)
            if not trackers:
                del self._by_user[connection.client.account]
            del self._owners[handle]
        return instance

    def changed(self, change: tuple[int, str, Value, Value]) -> None:
        """Queue notifications of a change in firing order, and send as many as this turn's budget allows."""
        queued = False
        for account, trackers in list(self._by_user.items()):
            count = trackers.count(change[1])
            if count:
                queued = True
                if self._notifier.add(account, count, self._notify(trackers, change, self._last)) > NOTIFICATIONS_OF_ONE_USER:
                    self._disconnect(account)
        if queued:
            self._notifier.send()

    def _notify(self, trackers: Trackers, change: tuple[int, str, Value, Value], last: int) -> Iterator[int]:
        """Notify the trackers that existed at the time of the change (handles up to ``last``), yielding the cost of each step."""
        event, name, new, old = change
        yield _SEARCH_BYTES
        notification = b""
        for handle in trackers.matching(name, event):
            connection = self._owners.get(handle)
            if connection is None or handle > last:
                continue
            instance = connection.trackers[handle]
            if notification:
                notification = readdressed(notification, instance)
            else:
                notification = encode(Notification(instance, name, event, *new, *old))
            self._host.notify(connection.client, notification)
            yield len(notification)

    def _disconnect(self, account: int) -> None:
        reason = f"more than {NOTIFICATIONS_OF_ONE_USER} notifications are queued for this user's clients"
        for connection in {owner for owner in self._owners.values() if owner.client.account == account}:
            self._host.disconnect(connection.client, reason)


def statistics_changes(before: Mapping[str, Value], after: Mapping[str, Value]) -> Iterator[KeyChange]:
    """Yield the differences between two statistics snapshots, in key order.

    As in Corosync, a modification carries the new value as both old and new, and added or deleted schedmiss keys are not
    reported. Added or deleted connection keys are skipped because ``connection_changed`` reports them.
    """
    for name in sorted(before.keys() | after.keys()):
        old, new = before.get(name), after.get(name)
        if (old is None or new is None) and name.startswith(_NOT_COMPARED):
            continue
        if old is None and new is not None:
            yield KeyChange(Track.ADD, name, new, NO_VALUE)
        elif new is None and old is not None:
            yield KeyChange(Track.DELETE, name, NO_VALUE, old)
        elif new is not None and new != old:
            yield KeyChange(Track.MODIFY, name, new, new)
