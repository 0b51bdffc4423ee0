"""What the observers of one ring saw. Times are seconds from the start of the load."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple


class Event(NamedTuple):
    """One line of observer.c."""

    at: float
    name: str
    values: tuple[int, ...] = ()

    @classmethod
    def parse(cls, words: Sequence[str], origin: float) -> Event:
        return cls(float(words[0]) - origin, words[1], tuple(map(int, words[2:])))


@dataclass(slots=True)
class NodeRecord:
    """The events of a node's three observers, and the periods in which its daemon was stopped."""

    quorum: list[Event] = field(default_factory=list)
    poll: list[Event] = field(default_factory=list)
    traffic: list[Event] = field(default_factory=list)
    pauses: list[tuple[float, float]] = field(default_factory=list)
    started: float = 0.0
    """When the daemon was restarted. An orderly stop can make that later than planned."""


@dataclass(slots=True)
class Record:
    """The record of one run. ``end`` is when the ring settled, or when the wait for that timed out."""

    nodes: dict[int, NodeRecord]
    end: float
    quarantined: frozenset[int] = frozenset()
    """The nodes that a daemon has logged as quarantined. No metric depends on this."""
