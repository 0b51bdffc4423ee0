"""Measures the loss to the hosts that the ring watches, with extra pings, and keeps the last link of a lossy member up."""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import Final

from corosyncd.knet.host import KnetHost
from corosyncd.knet.link import Link
from corosyncd.knet.loss_meter import LOSSY, SUSPECT, WINDOW

INTERVAL: Final = 0.05
"""Seconds between two rounds of extra pings."""
PINGS_PER_ROUND: Final = 5
"""If more hosts than this lose pings, they take turns."""


class LossWatch:
    """A host is as good as its best link, so one with a clean link gets no extra pings and is never reported."""

    def __init__(self) -> None:
        self.due = inf
        self._watched: Mapping[int, bool] = {}
        self._suspects: list[Link] = []
        self._turn = 0

    def report(
        self, hosts: Mapping[int, KnetHost], watched: Mapping[int, bool], *, fast_ping: bool
    ) -> tuple[dict[int, float], dict[int, float]]:
        """Return the share of lost round trips for each lossy host, and 1 for any other that is unreachable.

        If a host is lossy, also return every host's share of unanswered pings.
        ``watched`` maps the hosts that may get extra pings to whether the ring carries them.
        """
        links = [link for host in hosts.values() if (link := host.best_link()) is not None]
        self._watched = watched
        unreachable = {link.host: 1.0 for link in links if not link.connected}
        lossy = {link.host: link.loss.lost / WINDOW for link in links if link.loss.lost >= LOSSY}
        self._suspects = [link for link in links if link.host in watched and self._is_suspect(link, fast_ping, bool(lossy))]
        unanswered = {link.host: link.loss.unanswered() / WINDOW for link in links} if lossy else {}
        return unreachable | lossy, unanswered

    def _is_suspect(self, link: Link, fast_ping: bool, comparing: bool) -> bool:
        if not (link.connected or fast_ping):  # After a mere outage, extra pings would act as fast pings.
            return link.loss.lost >= LOSSY
        losses = link.loss.missed if comparing else link.loss.lost  # A comparison must not rest on pings from before the fault.
        return losses >= SUSPECT or (self._watched[link.host] and not link.connected)

    def due_pings(self, now: float) -> list[Link]:
        """Return the links on which to send an extra ping now."""
        suspects = self._suspects
        if not suspects:
            self.due = inf
        if not suspects or now < self.due < inf:
            return []
        self.due = now + INTERVAL
        self._turn = (self._turn + PINGS_PER_ROUND) % len(suspects)
        return (suspects[self._turn :] + suspects[: self._turn])[:PINGS_PER_ROUND]

    def carries(self, host: KnetHost, link: Link) -> bool:
        """Return whether this link is lossy, and all that is left to a carried host. Taking it down would only stall the ring."""
        if link.loss.lost < LOSSY or not self._watched.get(host.node_id):
            return False
        return not any(other.connected for other in host.links.values() if other is not link)
