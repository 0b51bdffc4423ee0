"""Finds a node with which no ring can form because its large packets are lost.

Joins are small, so such a node agrees to every ring, and then loses the commit token or the frames of the recovery.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

LEAST_PROBES: Final = 12
"""Number of full-size probes that must all have been lost."""
RESPONSIVE: Final = 0.75
"""Share of the small probes that must have been echoed. A silent, slow or lossy node is left to the timeouts."""


class SizeCheck:
    """Counts the pairs of a small and a full-size probe that were sent since the last ring, and their echoes."""

    __slots__ = ("_passed", "_sent", "_small")

    def __init__(self, node_id: int) -> None:
        self._passed = {node_id}
        self._sent: Counter[int] = Counter()
        self._small: Counter[int] = Counter()

    def probe(self, candidates: Iterable[int]) -> list[int]:
        """Return the candidates to probe now: those that have not yet echoed a full-size probe."""
        targets = [node for node in candidates if node not in self._passed]
        self._sent.update(targets)
        return targets

    def surplus(self) -> int:
        """Return how many more probes than a verdict needs have gone to each node that has not passed."""
        return min((count - LEAST_PROBES for node, count in self._sent.items() if node not in self._passed), default=0)

    def echoed(self, node: int, large: bool) -> None:
        """Record an echo."""
        if node not in self._sent:
            return
        if large:
            self._passed.add(node)
        else:
            self._small[node] += 1

    def verdict(self, candidates: Iterable[int]) -> list[int]:
        """Return the candidates that echo only small probes, provided that all others have echoed a full-size one."""
        suspects = [node for node in candidates if node not in self._passed]
        proved = all(LEAST_PROBES <= self._sent[node] <= self._small[node] / RESPONSIVE for node in suspects)
        return suspects if proved else []
