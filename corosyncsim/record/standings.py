"""Samples of each running node's ring and quarantine, which neither the wire nor the clients show."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from corosyncd.totem.events import RingId


class Hold(NamedTuple):
    """A member's quarantine of another node."""

    hold_down: float
    adopted: bool
    """Whether it rests on another member's evidence."""


class Standing(NamedTuple):
    """One node's state at one time."""

    ring_id: RingId
    members: tuple[int, ...]
    operational: bool
    paused: bool
    holds: Mapping[int, Hold]


class Sample(NamedTuple):
    """The standings of the nodes whose daemon exists."""

    time: float
    nodes: Mapping[int, Standing]


@dataclass(slots=True)
class Standings:
    """The samples of a run, and the settings by which they are judged."""

    votes: Mapping[int, int]
    hold_down: float
    samples: list[Sample] = field(default_factory=list)
    still_apart: tuple[str, ...] = ()
    """Why the nodes did not share a ring when the run ended."""

    def has_majority(self, nodes: Collection[int]) -> bool:
        """Return whether these nodes have more than half of the votes."""
        return 2 * sum(self.votes[node] for node in nodes) > sum(self.votes.values())
