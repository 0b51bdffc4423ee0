"""The promiser's side of ``leases``."""

from __future__ import annotations

import math
from collections.abc import Collection


class Promises:
    def __init__(self, others: Collection[int]) -> None:
        self._started_at = math.inf
        self._unheard = set(others)
        """The nodes to which a predecessor may have made a promise that no request has replaced."""
        self.made: dict[int, tuple[int, float]] = {}
        """The serial number of each node's latest request, and when the promise runs out."""

    def start(self, now: float) -> None:
        self._started_at = min(self._started_at, now)

    def release(self, node: int) -> None:
        self._unheard.discard(node)
        self.made.pop(node, None)

    def until(self, node: int, assumed: float) -> float:
        if node in self._unheard and assumed:
            return self._started_at + assumed
        return self.made[node][1] if node in self.made else -math.inf
