"""The interface between ``Core`` and the library's own state machine, which submits commands by itself."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator
from typing import Final

from libcpg.replication.leases import Leases
from libcpg.replication.lock_table import Owner
from libcpg.replication.peers import Peers
from libcpg.replication.status import State, Status
from libcpg.replication.submissions import Internal, Outcome, Submissions


class LocalReplica:
    """What a ``Managed`` state machine may know of its replica, and ask of it. ``Core`` keeps the attributes current."""

    def __init__(self, owner: Owner, peers: Peers, leases: Leases, submissions: Submissions) -> None:
        self.owner: Final = owner
        self.peers: Final = peers
        self.leases: Final = leases
        self.now = -math.inf
        self.status = Status(State.DISCONNECTED)
        self.history = 0
        """The history of the log. That of the status follows only once the replica is ready."""
        self._submissions = submissions
        self._in_flight: set[object] = set()

    @property
    def is_submitting(self) -> bool:
        return bool(self._in_flight)

    def submit(self, key: object, command: bytes, done: Callable[[Outcome], object], timeout: float) -> None:
        """Queue a command ahead of the application's, unless one with the same ``key`` still awaits its outcome."""

        def finish(outcome: Outcome) -> None:
            self._in_flight.discard(key)
            done(outcome)

        if key not in self._in_flight:
            self._in_flight.add(key)
            self._submissions.add_internal(Internal(command, finish, self.now + timeout))

    def just_confirmed(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield this replica's commands whose results are about to be reported, each with its result."""
        for submission, outcome in self._submissions.finished:
            if submission.command and isinstance(outcome, bytes):
                yield submission.command, outcome


class Managed:
    """The base class of such a state machine."""

    def manage(self, replica: LocalReplica) -> None:
        """Submit any housekeeping commands. Called by every ``advance``, and once more when the replica is closed."""

    def lock_owners(self) -> Collection[Owner]:
        """Return the node id and incarnation of each replica that holds or awaits a lock."""
        return ()

    def create(self, microseconds: int, flags: int) -> None:
        """Prepare the initial state of a service, which may have run before. All replicas report these ``flags``."""

    def skip_ahead(self, microseconds: int) -> None:
        """Advance the counters that must never repeat to a value from the clock, since their last values may be lost."""
