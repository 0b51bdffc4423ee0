"""Detects problems that the ring cannot see: datagrams from unknown addresses, unlisted members, and isolation.

It only logs warnings, which the ring's logger rate-limits.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from corosyncd.totem.events import Configuration, ConfigurationKind
from corosyncd.totem.ring import Ring
from corosyncd.transport.datagrams import Counters

ISOLATION_WARNING_DELAY: Final = 30.0
"""Seconds of isolation from all other listed nodes after which a warning is logged."""


class NetworkMonitor:
    """Watches one node's counters and configurations."""

    def __init__(self, ring: Ring, counters: Counters, listed: Callable[[], Collection[int]], port: int, group: str = "") -> None:
        """``listed`` returns the ids in the current node list. ``port`` and ``group`` are the UDP port and multicast address."""
        self._ring = ring
        self._counters = counters
        self._listed = listed
        self._port = port
        self._group = group
        self._node_id = ring.node_id
        self._foreign = 0
        self._unsent = 0
        self._alone_since: float | None = None

    def configuration(self, configuration: Configuration, now: float) -> None:
        """Check a new configuration for unlisted members and for isolation."""
        if configuration.kind is not ConfigurationKind.REGULAR:
            return
        members = configuration.members
        listed = self._listed()
        unlisted = sorted(set(members).difference(listed))
        if unlisted:
            self._ring.logger.throttled(now).warning("members_unlisted", nodes=unlisted)
        alone = len(members) == 1 and len(listed) > 1
        self._alone_since = (self._alone_since if self._alone_since is not None else now) if alone else None

    def check(self, now: float) -> None:
        """Log warnings for problems since the last check."""
        counters = self._counters
        # Compare with the previous values, since the counters may have been cleared.
        unlisted, self._foreign = self._foreign, counters.foreign_source
        if counters.foreign_source > unlisted:
            self._ring.logger.throttled(now, counters.foreign_address).warning(
                "address_unlisted", address=counters.foreign_address, port=self._port
            )
        unsent, self._unsent = self._unsent, counters.send_unreachable
        if counters.send_unreachable > unsent:
            self._ring.logger.throttled(now).warning("send_failed", reason=counters.unreachable_reason)
        if self._alone_since is not None and now - self._alone_since >= ISOLATION_WARNING_DELAY:
            others = sorted(set(self._listed()) - {self._node_id})
            self._ring.logger.throttled(now).warning(
                "node_isolated",
                node=self._node_id,
                nodes=others,
                seconds=now - self._alone_since,
                port=self._port,
                group=self._group,
            )
