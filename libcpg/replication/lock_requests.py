"""This replica's requests for locks: it queues them, claims their tokens, and ends those that are lost.

Only the requests for which something has changed are visited, so that held locks do not slow down writes.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Collection
from functools import partial
from itertools import count
from typing import Final

from coroipc.errors import BadHandle, CorosyncError, NotSupported, QueueFull
from libcpg.replication.dictionary_state import NOT_UPGRADED, DictionaryState, Operation, extended_command
from libcpg.replication.errors import StateLost
from libcpg.replication.lock_table import EXACT_LIMIT, Owner
from libcpg.replication.log import logger
from libcpg.replication.managed import LocalReplica
from libcpg.replication.status import State
from libcpg.replication.submissions import Outcome
from libcpg.replication.wire import NUMBER

REQUEST_LIMIT: Final = 1024
"""The maximum number of locks that one replica can hold or wait for."""
_TRANSIENT: Final = (State.READY, State.RECOVERING, State.NO_MAJORITY)


class Request:
    """A request for a lock, valid until it is released or lost. Any thread may read it, and set ``overdue`` and ``ended``."""

    def __init__(
        self, requests: LockRequests, name: str, grace: float, notify: Callable[[Request], object], waits: bool, leased: bool
    ) -> None:
        self._all, self.number = requests, next(requests._numbers)
        self.name, self.grace, self.notify, self.waits = name, grace, notify, waits
        self.leased = leased
        """Whether the lock stays valid beyond ``grace`` for as long as the replica has a lease."""
        self.token = self.history = 0
        self.granted_until = -math.inf
        self.queued = False
        """Whether the lock was found to be taken. Unless the request ``waits``, it is not in the queue."""
        self.claiming = False
        """Whether the request has reached the head of the queue, and only its token is outstanding."""
        self._overdue = self._ended = self.lost = False
        self.error: CorosyncError | None = None

    @property
    def valid_until(self) -> float:
        requests = self._all
        return max(self.granted_until, requests._contact + self.grace, requests._leased_until if self.leased else -math.inf)

    @property
    def ended(self) -> bool:
        return self._ended

    @ended.setter
    def ended(self, value: bool) -> None:
        self._ended = value
        self._all._due.append(self.number)

    @property
    def overdue(self) -> bool:
        return self._overdue

    @overdue.setter
    def overdue(self, value: bool) -> None:
        self._overdue = value
        self._all._due.append(self.number)


class LockRequests:
    """The requests that have not ended, by number."""

    def __init__(self, state: DictionaryState) -> None:
        self._state = state
        self._wanted: dict[int, Request] = {}
        self._numbers = count(1)
        self._due: deque[int] = deque()
        """The numbers of the requests to visit. Any thread may add to it."""
        self._situation: object = None
        """What every request depends on. When it changes, all are visited."""
        self._contact = -math.inf
        """When this replica was last ready and in touch with a majority."""
        self._leased_until = -math.inf
        """When the replica's lease ends. Like ``_contact``, it advances only after the requests have been checked against it."""
        self._leased: set[int] = set()
        """The numbers of the requests that need the lease."""
        self._shortest_grace = math.inf
        """A lower bound for the locks that are held."""
        self._warned_of_tokens = False

    def add(
        self, name: str, grace: float, notify: Callable[[Request], object], *, waits: bool = True, leased: bool = False
    ) -> Request:
        """Request a lock. Any thread may call this; the replica acts on the request when it next runs. Raises QueueFull."""
        if len(self._wanted) >= REQUEST_LIMIT and sum(not each.ended for each in list(self._wanted.values())) >= REQUEST_LIMIT:
            raise QueueFull(f"this replica holds or awaits {REQUEST_LIMIT} locks")
        request = Request(self, name, grace, notify, waits, leased)
        self._wanted[request.number] = request
        self._due.append(request.number)
        return request

    def visit_all(self) -> None:
        self._due.extend(self._wanted.copy())

    def follow(self, replica: LocalReplica) -> None:
        """Check the requests against the table and the lease, and only then extend their validity."""
        locks, leases, now = self._state.locks, replica.leases, replica.now
        # The table counts as well, because a snapshot replaces it.
        situation = replica.status, replica.peers.has_majority, self._state.upgraded, locks
        self._leased_until = min(self._leased_until, leases.valid_until) if self._leased else -math.inf
        if situation != self._situation or now >= self._contact + self._shortest_grace:
            self._situation, self._shortest_grace = situation, math.inf
            locks.on_change = partial(self._table_changed, replica.owner)
            self._due.extend([*self._wanted, *locks.requests.get(replica.owner, ())])
        if self._due:
            self._visit(replica, dict.fromkeys(self._due.popleft() for _ in range(len(self._due))))
        if replica.status.state is State.READY and self._wanted:
            self._contact = replica.peers.majority_heard(now)
        self._contact = min(self._contact, leases.silent_since)
        if self._leased:
            leases.want(now)
            self._leased_until = leases.valid_until

    def _table_changed(self, own: Owner, owner: Owner, number: int) -> None:
        if owner == own:
            self._due.append(number)

    def _visit(self, replica: LocalReplica, numbers: Collection[int]) -> None:
        # Releases go first, so that a new request does not queue behind its predecessor.
        requests = [request for number in numbers if (request := self._wanted.get(number))]
        for request in requests:
            if request.token or request.ended:
                self._follow(replica, request)
        for number in numbers if replica.status.state is State.READY else ():
            if number not in self._wanted and number in self._state.locks.requests.get(replica.owner, ()):
                self._submit(replica, Operation.RELEASE, number)
        for request in requests:
            if not request.token and not request.ended:
                self._follow(replica, request)

    def _follow(self, replica: LocalReplica, request: Request) -> None:
        state, first = replica.status.state, self._state.locks.is_first(request.name, replica.owner, request.number)
        if request.leased:
            self._leased.add(request.number)
        if request.ended:
            self._forget(request)
        elif request.token:
            in_touch = (
                state in _TRANSIENT and replica.peers.has_majority and replica.now < request.valid_until and not request.overdue
            )
            if not (first and in_touch and request.history == replica.status.history):
                self._end(request, None)
            else:
                self._shortest_grace = min(self._shortest_grace, request.grace)
        elif state in (State.CLOSED, State.LOST):
            self._end(request, BadHandle("the replica was closed") if state is State.CLOSED else StateLost(state.value))
        elif state is State.READY and not self._state.upgraded:
            if not replica.is_submitting:
                self._end(request, NotSupported(NOT_UPGRADED))
        elif state is State.READY and (first or request.number not in self._state.locks.requests.get(replica.owner, ())):
            if request.queued and not request.waits:
                return
            request.claiming = first
            operation = Operation.TRY if self._state.has_guards and not request.waits else Operation.ACQUIRE
            done = partial(self._acquired, replica, request, replica.status.history)
            self._submit(replica, operation, request.number, request.name, done)

    def _acquired(self, replica: LocalReplica, request: Request, history: int, result: bytes) -> None:
        (token,) = NUMBER.unpack(result)
        # If the history has changed, the command's epoch predates a forced recovery.
        if request.ended or history != replica.history:
            return
        valid_until = replica.peers.majority_heard(replica.now) + request.grace
        if not token:
            request.queued = True
        elif self._state.locks.is_first(request.name, replica.owner, request.number) and replica.now < valid_until:
            request.history, request.granted_until, request.token = history, valid_until, token
            self._warn_if_inexact(token)
        _notify(request)

    def _warn_if_inexact(self, token: int) -> None:
        if token > EXACT_LIMIT and not self._warned_of_tokens:
            self._warned_of_tokens = True
            logger.warning(
                "this service's fencing tokens exceed 2**53, so JavaScript, Lua and jq cannot order them as numbers: "
                "compare them as 64-bit integers, or as strings padded to 20 digits. "
                "If all replicas lose their state and their files, the tokens start again below 2**53"
            )

    def _end(self, request: Request, error: CorosyncError | None) -> None:
        request.error, request.lost, request.ended = error, bool(request.token), True
        self._forget(request)
        _notify(request)

    def _forget(self, request: Request) -> None:
        self._wanted.pop(request.number, None)
        self._leased.discard(request.number)

    def _submit(
        self,
        replica: LocalReplica,
        operation: Operation,
        number: int,
        name: str = "",
        then: Callable[[bytes], object] | None = None,
    ) -> None:
        def done(outcome: Outcome) -> None:
            self._due.append(number)
            if then is not None and isinstance(outcome, bytes):
                then(outcome)

        command = extended_command(operation, replica.owner, number, self._state.token_epoch(replica.status.epoch), name.encode())
        replica.submit(
            (Operation.ACQUIRE if operation is Operation.TRY else operation, number), command, done, replica.peers.failure_timeout
        )


def _notify(request: Request) -> None:
    try:
        request.notify(request)
    except Exception:
        logger.exception("a lock's callback raised an exception")
