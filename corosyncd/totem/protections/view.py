"""The values that pass between the protocol and the protections."""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.events import GatherReason
from corosyncd.totem.wire import MembJoin, OrfToken, RetransmitRequest


class View(NamedTuple):
    """A copy of what the membership protocol knows at one moment."""

    node_id: int
    config: TotemConfig
    operational: bool
    gathering: bool
    sequence: int
    """The sequence number of the ring that this node belongs to or is forming."""
    installed_sequence: int
    members: tuple[int, ...]
    """The members of the installed ring."""
    proc: tuple[int, ...]
    failed: frozenset[int]

    def candidates(self) -> tuple[int, ...]:
        """Return the proposed members in ascending order."""
        return tuple(sorted(set(self.proc) - self.failed))


class Visit(NamedTuple):
    """A token visit in which an aru did not advance. The counts are those of ``Ordering``."""

    arrived: OrfToken
    leaving: OrfToken
    members: frozenset[int]
    aru: int
    standstill: int
    aru_count: int
    asked: tuple[RetransmitRequest, ...]
    transitional: tuple[int, ...]
    """The members that come from this node's installed ring: all of them, except in a recovery."""
    ahead: tuple[int, ...]
    """In a recovery, the members that have old frames which this node lacks."""
    waits_for_all: bool
    """Whether a safe message or a sync round waits until every member has the frames."""


class Regather(NamedTuple):
    """The decision to form a new ring, without the ``failed`` nodes."""

    reason: GatherReason
    failed: tuple[int, ...] = ()


class Checked(NamedTuple):
    """The node list's decision on a join."""

    join: MembJoin | None
    """None if the join is dropped."""
    withdraws: bool = False
    """Whether this node must abandon its gather, and form a ring of one."""


class Cause(IntEnum):
    """The kind of fault of which a node is suspected. The numbers are those on the wire."""

    DEPARTED = 1
    """The node left without notice."""
    UNRESPONSIVE = 2
    """The other members had to wait for the node in a gather."""
    STALLED = 3
    """Frames to or from the node were lost."""
    UNREACHABLE = 4
    """The node and one member cannot reach each other."""
    SILENT = 5
    """The node transmits, but never responds."""
    LOSSY = 6
    """The node keeps losing packets on all of its links, or its port keeps flapping."""


class QuarantineStatus(NamedTuple):
    """A quarantine record for display. The fields are named after the statistics keys, and times are in seconds."""

    node: int
    held: bool
    cause: Cause
    peer: int
    faults: int
    hold: float
    healthy: float
    left: float


class NodePair(NamedTuple):
    """The two nodes of a pair, the lower id first."""

    low: int
    high: int

    @classmethod
    def of(cls, one: int, other: int) -> NodePair:
        """Return the pair of two nodes given in either order."""
        return cls(min(one, other), max(one, other))

    def other(self, end: int) -> int:
        """Return the other node of the pair."""
        return self.low if end == self.high else self.high


class PairStatus(NamedTuple):
    """The status of a broken pair, or of a silent node and this node, for display."""

    ends: NodePair
    excluded: int
    """The node quarantined because of this pair; 0 if this node belongs to the pair and leaves the choice to other nodes."""
    silent: bool
    """Whether the only evidence is that this node transmits but does not respond."""
    backoff: int
    """Length of the last back-off in seconds."""
    left: int
    """Seconds until the node is released."""
