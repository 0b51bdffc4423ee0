"""The promiser's side of ``exchange``: since when this replica, and a majority with it, has renewed no lease of a node."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import NamedTuple


class Promise(NamedTuple):
    """A node's latest request."""

    serial: int | None
    """None if there is no request to echo."""
    received_at: float
    duration: float


_RELEASED = Promise(None, -math.inf, 0.0)


class Promises:
    """This replica's promises to the others."""

    def __init__(self) -> None:
        self._started_at = math.inf
        self._made: dict[int, Promise] = {}

    def start(self, now: float) -> None:
        """Note a time by which any earlier process on this node had ended."""
        self._started_at = min(self._started_at, now)

    def make(self, node: int, promise: Promise) -> None:
        self._made[node] = promise

    def release(self, node: int) -> None:
        self._made[node] = _RELEASED

    def to(self, node: int) -> Promise:
        """Return the promise to a node. Until that is heard, assume that a predecessor made one just before the start."""
        return self._made.get(node) or Promise(None, self._started_at, 0.0)


class _Testimony(NamedTuple):
    silent_since: Mapping[int, float]
    """For each node, a time after which the witness had received no request of it when it testified."""
    given_after: float
    """A time before which the witness had not yet testified."""


class Witnesses:
    """What the other replicas have reported about their promises. All times are on this replica's clock."""

    def __init__(self, needed: int) -> None:
        """``needed`` is the number of other replicas in a majority."""
        self._needed = needed
        self._testimonies: dict[int, _Testimony] = {}

    def note(self, witness: int, silent_since: Mapping[int, float], given_after: float) -> None:
        self._testimonies[witness] = _Testimony(silent_since, given_after)

    def agree(self, node: int, own_since: float, seconds: float, not_before: float) -> bool:
        """Return whether at one moment, ``not_before`` or later, a whole majority had not heard a node for ``seconds``.

        The majority includes this replica, which has not heard it since ``own_since``.
        """
        spans = [(each.silent_since[node], each.given_after) for each in self._testimonies.values() if node in each.silent_since]
        return any(
            sum(since + seconds <= moment <= until for since, until in spans) >= self._needed
            for _, moment in spans
            if moment >= max(not_before, own_since + seconds)
        )
