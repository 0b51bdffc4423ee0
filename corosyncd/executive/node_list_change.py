"""Changes the node list of a running node: when the ring admits an added node, and when it excludes a removed member.

All remaining nodes must exclude a member at about the same time, or they interpret each other's joins as a nodelist mismatch.
corosyncd nodes therefore time the removal from the last reload report, which they all see at the same point, and then re-form the
ring without a stall. An upstream node sends no report: it just stops sending to the removed member, and lists it in its joins
until the timers declare it failed. In a mixed ring this node does the same.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from math import inf
from typing import Final

from corosyncd.totem.ring import Ring, State

CHECK_PERIOD: Final = 0.05
"""Seconds between checks of the links, the reports and the membership while a change is pending."""
DEADLINE_FACTOR: Final = 3
"""The deadline for excluding a removed member, as a multiple of the token plus consensus timeouts."""
NO_REPORT: Final = ""
READING: Final = "reading"


@dataclass(slots=True)
class _Removal:
    token: float
    """The token timeout before the reload, which is the same on all members."""
    began: float
    unfinished_at: float
    """When a remaining member was last seen without a result of its reload."""
    deadline: float
    silenced: bool = False


@dataclass(slots=True)
class NodeListChange:
    """Passes node lists to the transport and the ring."""

    ring: Ring
    addresses: dict[int, str]
    """The current node list, which is updated in place."""
    set_peers: Callable[[Mapping[int, str]], None]
    """Sets the nodes that the transport exchanges packets with."""
    reaches: Callable[[Iterable[int]], bool]
    """Returns whether the links to all these nodes are up."""
    report: Callable[[int], str]
    """Returns the status that a node has reported for the latest reload."""
    udpu: bool = False
    """Whether to log the changes in the words of Corosync's udpu transport."""
    due: float = inf
    """When ``handle_timer`` must be called."""
    _admission: tuple[dict[int, str], float] | None = None
    _removal: _Removal | None = None

    def admit(self, wanted: dict[int, str], now: float) -> None:
        """Add nodes once their links are up, or after a token timeout. A ring formed earlier would lose its token and stall."""
        self._admission = wanted, now + self.ring.config.token
        self.handle_timer(now)

    def replace(self, wanted: dict[int, str], now: float) -> None:
        """Switch to a new list, except that members stay for now. If ``set_peers`` raises, nothing has changed."""
        known, config = self.addresses, self.ring.config
        leaving = {node: known[node] for node in self.ring.members if node in known and node not in wanted}
        self.set_peers(wanted | leaving)
        self.ring.set_nodes(wanted | leaving, now)
        deadline = now + DEADLINE_FACTOR * (config.token + config.consensus)
        self._admission, self._removal = None, _Removal(config.token, now, now, deadline) if leaving else None
        self._schedule(now)
        for node in wanted.keys() - known.keys():
            self.ring.logger.notice("member_added", node=node, address=wanted[node], udpu=self.udpu)
        for node in known.keys() - wanted.keys():
            self.ring.logger.notice("member_removed", node=node, address=known[node], udpu=self.udpu)
        known.clear()
        known.update(wanted)

    def handle_timer(self, now: float) -> None:
        """Complete a pending admission or removal if its time has come."""
        if self._admission is not None:
            wanted, deadline = self._admission
            if now >= deadline or self.reaches(wanted.keys() - self.addresses.keys()):
                self._admission = None
                self.replace(wanted, now)
        if self._removal is not None:
            self._advance(self._removal, now)
        self._schedule(now)

    def _advance(self, removal: _Removal, now: float) -> None:
        ring, listed = self.ring, dict(self.addresses)
        reports = {self.report(node) for node in ring.members if node in listed}
        if reports & {NO_REPORT, READING}:
            removal.unfinished_at = now
        upstream_has_reloaded = now > removal.began + removal.token or ring.state is not State.OPERATIONAL
        if NO_REPORT in reports and upstream_has_reloaded and not removal.silenced:
            removal.silenced = True
            self.set_peers(listed)
        # The extra token timeout allows for tools that copy the file and reload node by node.
        if now >= min(removal.unfinished_at + removal.token, removal.deadline) or set(ring.members) <= listed.keys():
            self._removal = None
            self.set_peers(listed)
            ring.set_nodes(listed, now)

    def _schedule(self, now: float) -> None:
        self.due = inf if self._admission is None and self._removal is None else now + CHECK_PERIOD
