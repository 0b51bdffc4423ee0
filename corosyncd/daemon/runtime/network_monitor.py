"""Watches what the ring itself cannot see: datagrams from unknown addresses, members that the node list lacks, isolation.

Only warns; the ring's logger limits how often a warning is logged.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from corosyncd.totem.events import Configuration, ConfigurationKind
from corosyncd.totem.ring import Ring
from corosyncd.transport.datagrams import Counters

ISOLATION_WARNING_DELAY: Final = 30.0
"""Seconds without any other member of the node list, after which a warning is logged."""


class NetworkMonitor:
    """Watches one node's counters and configurations."""

    def __init__(self, ring: Ring, counters: Counters, listed: Callable[[], Collection[int]], port: int, group: str = "") -> None:
        """``listed``: the node ids of the present node list; ``port``: the ring's UDP port; ``group``: where multicasts go."""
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
        """A configuration was installed."""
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
        """What has happened since the last look."""
        counters = self._counters
        # They may have been cleared meanwhile.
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
