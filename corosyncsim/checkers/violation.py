"""The types shared by all checkers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from corosyncsim.record.history import History


@dataclass(frozen=True, slots=True)
class Violation:
    """A violation of a property: the node, the simulated time in seconds, and the expected behaviour."""

    number: int
    name: str
    node_id: int
    time: float
    expected: str

    def __str__(self) -> str:
        return f"property {self.number} ({self.name}), node {self.node_id}, {self.time:.6f} s: {self.expected}"


@dataclass(frozen=True, slots=True)
class Property:
    """The number and name of a property."""

    number: int
    name: str

    def broken(self, node_id: int, time: float, expected: str) -> Violation:
        """Return a violation of this property."""
        return Violation(self.number, self.name, node_id, time, expected)


Checker = Callable[[History], Iterator[Violation]]
