"""The status that a replica reports to its application."""

from enum import Enum
from typing import NamedTuple


class State(Enum):
    """Whether a replica can confirm commands and, if it cannot, the reason."""

    READY = "ready"
    DISCONNECTED = "not connected to the group"
    NO_MAJORITY = "no majority of the replicas is reachable"
    WAITING = "waiting for absent replicas, because too few of those present have state"
    RECOVERING = "electing a leader or fetching the state"
    LOST = "too few replicas have state"
    CLOSED = "closed"
    DISK_FAILED = "cannot write to the state directory"
    DIVERGED = "the commands or results differ from those recorded here or on another replica"


class Status(NamedTuple):
    """A replica's view of its group, which can be out of date."""

    state: State
    leader: int | None = None
    """The leader's node id; None unless the state is READY."""
    is_leader: bool = False
    epoch: int = 0
    """The latest epoch in which this replica was ready. Each epoch has one leader, so it can serve as a fencing token."""
    history: int = 0
    """Identifies the lineage of the state. It changes when the state is created, and on a forced recovery."""
    differing_results: tuple[int, ...] = ()
    """The nodes whose replicas take part, but have returned other results than this one for the same commands."""
