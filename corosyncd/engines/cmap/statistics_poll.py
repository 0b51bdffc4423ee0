"""Polls the statistics for the changes that clients track.

A whole snapshot wakes every engine and has hundreds of keys. The usual tracker, corosync-notifyd, needs none of that while it is
idle: it follows connections, which are reported as they open and close, and the links with their states. For such trackers, only
the links' states are polled, and a whole snapshot is taken when they differ.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import Final

from corosyncd.engines.cmap.tracking import Tracking, statistics_changes
from corosyncd.engines.engine import Host
from corosyncd.icmap.changes import Track
from corosyncd.icmap.link_statistics import KNET, STATES_ONLY, is_link_state
from corosyncd.icmap.values import Value

REFRESH_SECONDS: Final = 1.5
"""The interval at which tracked statistics are checked for changes."""
REFRESH: Final = "refresh statistics"
"""The token for the request of a whole snapshot, and for the timer."""
LINK_STATES: Final = "link states"
"""The token for the request of the links' states."""


class StatisticsPoll:
    """Compares each snapshot with the previous one, for as long as there are trackers."""

    def __init__(self, host: Host, tracking: Tracking) -> None:
        self._host, self._tracking = host, tracking
        self._previous: Mapping[str, Value] | None = None
        """The snapshot that the trackers were last notified of; None before the first."""
        self._links: dict[str, Value] = {}
        self._has_old_counters = False
        """Whether only the links of that snapshot are known to be current."""
        self._of_counters: set[int] = set()
        """The handles of the trackers that need whole snapshots. Some may have been removed."""

    def tracker_added(self, handle: int, name: str, flags: int) -> None:
        follows_links = name.startswith((KNET, "stats.ipcs.")) if flags & Track.PREFIX else is_link_state(name)
        self._forget_removed()
        if not follows_links:
            self._of_counters.add(handle)
        if len(self._tracking) == 1:
            self._previous = None
        if len(self._tracking) == 1 or (self._has_old_counters and self._of_counters == {handle}):
            self._host.request_statistics(REFRESH)

    def timer(self) -> None:
        self._forget_removed()
        if self._of_counters or self._previous is None or not self._tracking:
            self._host.request_statistics(REFRESH)
        else:
            self._host.request_statistics(LINK_STATES, STATES_ONLY)

    def statistics(self, token: Hashable, values: Mapping[str, Value]) -> None:
        links = {name: value for name, value in values.items() if is_link_state(name)}
        if not self._tracking:
            self._previous = None
            return
        if token == REFRESH:
            self._compare(values)
            self._previous, self._links, self._has_old_counters = values, links, False
        elif links != self._links or self._of_counters:
            self._host.request_statistics(REFRESH)
            return
        else:
            self._has_old_counters = True
        self._host.after(REFRESH_SECONDS, REFRESH)

    def _compare(self, values: Mapping[str, Value]) -> None:
        """Old counters differ from before any of their trackers existed, so then only the links are compared."""
        for change in () if self._previous is None else statistics_changes(self._previous, values):
            is_of_links = is_link_state(change.name) or (change.name.startswith(KNET) and change.event != Track.MODIFY)
            if is_of_links or not self._has_old_counters:
                self._tracking.changed(change)

    def _forget_removed(self) -> None:
        self._of_counters = {handle for handle in self._of_counters if handle in self._tracking}
