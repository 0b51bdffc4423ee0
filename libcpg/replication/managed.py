"""The interface between ``Core`` and the library's own state machine, which submits commands by itself."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import Final

from libcpg.replication.leases.exchange import Leases
from libcpg.replication.protocol.peers import Peers
from libcpg.replication.protocol.submissions import Internal, Outcome, Submissions, Verdict
from libcpg.replication.state.lock_table import Owner
from libcpg.replication.status import State, Status


class LocalReplica:
    """What a ``Managed`` state machine may know of its replica, and ask of it. ``Core`` keeps the attributes current."""

    def __init__(
        self, owner: Owner, peers: Peers, leases: Leases, submissions: Submissions, append_now: Callable[[list[bytes], int], None]
    ) -> None:
        self.owner: Final = owner
        self.peers: Final = peers
        self.leases: Final = leases
        self.append_now: Final = append_now
        """As the leader, appends commands to the log now or never.

        It does nothing while a batch is in flight, or an entry of the given node has not been applied.
        """
        self.now = -math.inf
        self.leads_since = math.inf
        """When the replica became the leader of its present epoch."""
        self.status = Status(State.DISCONNECTED)
        self.history = 0
        """The history of the log. That of the status follows only once the replica is ready."""
        self._submissions = submissions
        self._in_flight: set[object] = set()

    def update(self, now: float, status: Status, history: int) -> None:
        if status != self.status:
            self.leads_since = now if status.is_leader else math.inf
        self.now, self.status, self.history = now, status, history

    def submit(self, key: object, command: bytes, done: Callable[[Outcome], object], behind: int = 0) -> bool:
        """Queue a command with ``add_internal``, and return True, unless one with the same ``key`` awaits its outcome."""

        def finish(outcome: Outcome) -> None:
            self._in_flight.discard(key)
            done(outcome)

        if key in self._in_flight:
            return False
        self._in_flight.add(key)
        self._submissions.add_internal(Internal(command, finish, self.now + self.peers.failure_timeout), behind)
        return True

    def queued_commands(self) -> Iterator[bytes]:
        """Yield the application's commands that have not been sent yet."""
        return self._submissions.ordinary_commands()

    def just_confirmed(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield this replica's commands whose results are about to be reported, each with its result."""
        for submission, outcome in self._submissions.finished:
            if submission.command and isinstance(outcome, bytes):
                yield submission.command, outcome


class Managed:
    """The base class of such a state machine."""

    def manage(self, replica: LocalReplica) -> None:
        """Submit any housekeeping commands. Called by every ``advance``, and once more when the replica is closed."""

    @property
    def is_nearly_full(self) -> bool:
        """Whether this replica's commands must pass ``judge`` before they are sent."""
        return False

    def judge(self, command: bytes) -> Verdict:
        """Refuse a command that the state has no room for."""
        return None, False

    def longest_lease(self, node: int) -> float:
        """Return the longest recorded lease of the locks that a node holds or awaits, or 0."""
        return 0.0

    @property
    def has_small_tokens(self) -> bool:
        """Whether a state from ``create`` would issue higher fencing tokens than this one has."""
        return True

    def create(self, microseconds: int) -> None:
        """Prepare the initial state of a service, which may have run before."""

    def skip_ahead(self, microseconds: int) -> None:
        """Advance the counters that must never repeat to a value from the clock, since their last values may be lost."""
