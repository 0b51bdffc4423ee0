"""Finds a node with which no ring can form because its large packets are lost.

Joins are small, so such a node agrees to every ring, and then loses the commit token or the frames of the recovery.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from math import inf
from typing import Final

from corosyncd.backoff import backoff
from corosyncd.totem.protections.quarantine.wire import LONGEST_TICK, TICK

LEAST_PROBES: Final = 12
"""Number of full-size probes that must all have been lost."""
RESPONSIVE: Final = 0.75
"""Share of the small probes that must have been echoed. A silent, slow or lossy node is left to the timeouts."""


class SizeCheck:
    """Counts the pairs of a small and a full-size probe that were sent since the last ring, and their echoes."""

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self.due = inf
        self._passed = {node_id}
        self._sent: Counter[int] = Counter()
        self._small: Counter[int] = Counter()

    def begin_at(self, time: float) -> None:
        """Forget earlier probes, and begin to probe at this time."""
        self.due, self._passed = time, {self._node_id}
        self._sent.clear()
        self._small.clear()

    def probe(self, candidates: Iterable[int], now: float) -> list[int]:
        """Return the candidates to probe now: those that have not yet echoed a full-size probe."""
        fewest = min((count for node, count in self._sent.items() if node not in self._passed), default=0)
        self.due = now + backoff(TICK, (fewest - LEAST_PROBES) * TICK, LONGEST_TICK)
        targets = [node for node in candidates if node not in self._passed]
        self._sent.update(targets)
        return targets

    def echoed(self, node: int, large: bool) -> None:
        """Record an echo."""
        if node not in self._sent:
            return
        if large:
            self._passed.add(node)
        else:
            self._small[node] += 1

    def suspects(self, candidates: Iterable[int]) -> list[int]:
        """Return the candidates that echo only small probes, provided that all others have echoed a full-size one."""
        suspects = [node for node in candidates if node not in self._passed]
        proved = all(LEAST_PROBES <= self._sent[node] <= self._small[node] / RESPONSIVE for node in suspects)
        return suspects if proved else []
