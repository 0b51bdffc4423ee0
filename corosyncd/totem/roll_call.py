"""Finds the node that delays the token.

When the token is late, every node multicasts beacons that list the nodes it hears poorly. All nodes thus build the same table
and blame the same nodes. No node is blamed unless all remaining nodes hear each other well.

The verdict is reached when the token is lost. If the token returns instead, the verdict waits until any outage shorter than
the token timeout is over, so that only continuing loss is blamed.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection
from itertools import pairwise
from math import inf
from typing import Final

from corosyncd.totem.health_check import LARGEST_PROBE
from corosyncd.totem.health_wire import Beacon

START: Final = 0.3
"""Fraction of the token timeout after which a roll call begins."""
DURATION: Final = 1.15
"""Length of a roll call, in token timeouts. Its last ``WINDOW`` periods begin after the token would have been declared lost."""
PERIOD: Final = 1 / 40
"""Fraction of the token timeout between two beacons."""
WINDOW: Final = 16
"""Number of beacon periods over which beacons are counted."""
ENOUGH: Final = 10
"""Beacons that a node must have sent in the window before its list of unheard nodes counts."""
SILENCE: Final = 7
"""Periods without a beacon that suggest an outage or a pause rather than packet loss."""
WELL_HEARD: Final = 0.55
"""A node counts as well heard if at least this fraction of its beacons arrives. A ring tolerates a node that loses a third."""


class RollCall:
    """The beacons of the current or last roll call."""

    __slots__ = ("_arrivals", "_node_id", "_period", "_token_size", "_unheard", "until", "verdict_at")

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self.until = -inf
        """When this node stops sending beacons."""
        self.verdict_at = inf
        """When the verdict is due, unless the token is lost first."""
        self._period = 0.0
        self._token_size = 0
        self._arrivals: dict[int, deque[float]] = {}
        self._unheard: dict[int, tuple[int, ...]] = {}
        """For each node, the nodes that it hears poorly."""

    def begin(self, seconds: float, token: float, token_size: int, now: float) -> bool:
        """Join a roll call for ``seconds``, at most DURATION token timeouts; return whether this starts a new one."""
        starts = now >= self.until
        if starts:
            self.forget()
        self._token_size = min(max(token_size, 0 if starts else self._token_size), LARGEST_PROBE)
        self._period = PERIOD * token
        self.until = max(self.until, now + min(seconds, DURATION * token))
        if starts or (self.verdict_at == inf and seconds == inf):
            self.verdict_at = self.until - 2 * self._period
        return starts

    def beacon(self, nodes: Collection[int], now: float) -> Beacon:
        """Build and record this node's next beacon."""
        self._arrived(self._node_id, now)
        sent = self._count(self._node_id, now)
        unheard = tuple(node for node in nodes if self._count(node, now) < WELL_HEARD * sent)
        # Understate the remaining time, so that network delay cannot prolong the roll call as nodes reply to each other.
        beacon = Beacon(self._node_id, max(self.until - now - 2 * self._period, 0.0), sent >= ENOUGH, self._token_size, unheard)
        self._enter(beacon)
        return beacon

    def next_beacon(self, now: float) -> float:
        """Return when the next beacon is due; infinite once the roll call is over."""
        return now + self._period if now + self._period < self.until else inf

    def heard(self, beacon: Beacon, now: float) -> None:
        """Record another node's beacon."""
        self._arrived(beacon.sender, now)
        self._enter(beacon)

    def verdict(self, nodes: Collection[int], now: float) -> set[int]:
        """Return the nodes that most others do not hear, or that do not hear most others."""
        table = {
            node: set(self._unheard[node]) & set(nodes) for node in nodes if node in self._unheard and self._count(node, now)
        }
        self.verdict_at = inf
        most = (len(nodes) - 1) / 2
        complaints = Counter(node for unheard in table.values() for node in unheard)
        blamed = {node for node in nodes if complaints[node] > most or len(table.get(node, ())) > most}
        if self._node_id in blamed or all(node in table and table[node] <= blamed for node in nodes if node not in blamed):
            return blamed
        return set()

    def fell_silent(self, node: int, now: float) -> bool:
        """Return whether the node had a long continuous silence, which indicates a new outage rather than packet loss."""
        moments = (-inf, *self._arrivals.get(node, ()), now)
        since = now - WINDOW * self._period
        return any(later > since and later - earlier > SILENCE * self._period for earlier, later in pairwise(moments))

    def forget(self) -> None:
        """Discard the recorded beacons, so that an incident is not counted twice."""
        self._arrivals.clear()
        self._unheard.clear()

    def _enter(self, beacon: Beacon) -> None:
        if beacon.ready:
            self._unheard[beacon.sender] = beacon.unheard

    def _arrived(self, node: int, now: float) -> None:
        self._arrivals.setdefault(node, deque(maxlen=WINDOW)).append(now)

    def _count(self, node: int, now: float) -> int:
        since = now - WINDOW * self._period
        return sum(arrival > since for arrival in self._arrivals.get(node, ()))
