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


class _StatusItems(NamedTuple):
    state: State
    leader: int | None = None
    is_leader: bool = False
    epoch: int = 0
    history: int = 0


class Status(_StatusItems):
    """A replica's view of its group, which can be out of date.

    It unpacks and compares as a named tuple of five items. As in ``os.stat_result``, later fields are only attributes.

    :ivar state: The :class:`State`.
    :ivar leader: The leader's node id; None unless the state is READY.
    :ivar is_leader: Whether this replica is the leader.
    :ivar epoch: The latest epoch in which this replica was ready. Each epoch has one leader, so it can serve as a fencing token.
    :ivar history: Identifies the lineage of the state. It changes when the state is created, and on a forced recovery.
    """

    differing_results: tuple[int, ...] = ()
    """The nodes whose replicas take part, but have returned other results than this one for the same commands."""

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}, differing_results={self.differing_results})"
