"""This replica's requests for locks: it queues them, claims their tokens, and ends those that are lost.

Only the requests for which something has changed are visited, so that held locks do not slow down writes.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Collection
from enum import IntEnum
from functools import partial
from itertools import count
from typing import Final

from coroipc.errors import BadHandle, BadOperation, CorosyncError, QueueFull
from libcpg.replication.errors import StateLost
from libcpg.replication.leases.holder import Lease
from libcpg.replication.managed import LocalReplica
from libcpg.replication.protocol.log import logger
from libcpg.replication.protocol.submissions import Outcome
from libcpg.replication.protocol.wire import NUMBER
from libcpg.replication.state.commands import Operation, extended_command, required_request_numbers
from libcpg.replication.state.dictionary import DictionaryState
from libcpg.replication.state.lock_table import DEFAULT_LEASE, EXACT_LIMIT, LEASE_LIMIT_SECONDS, Owner, request_number
from libcpg.replication.status import State
from libcpg.replication.upkeep.lease_record import LeaseRecord

REQUEST_LIMIT: Final = 1024
"""The maximum number of locks that one replica can hold or wait for."""
_TRANSIENT: Final = (State.READY, State.RECOVERING, State.NO_MAJORITY, State.DISK_FAILED)
"""The states in which only its lease ends a lock."""


class Phase(IntEnum):
    """How far a request has got towards its end. It only advances."""

    ACTIVE = 0
    """The request awaits or holds its lock."""
    OVERDUE = 1
    """Its lease was seen to have run out, and the replica has yet to report the loss."""
    RELEASED = 2
    """The application has given it up."""
    FAILED = 3
    """The replica has ended it, with a loss or an error."""


class Request:
    """A request for a lock. Its ``phase`` alone says whether the hold is over. Any thread may read it, and call ``release``."""

    def __init__(
        self, number: int, name: str, grace: float | None, notify: Callable[[Request], object], waits: bool, due: deque[int]
    ) -> None:
        self.number, self.name, self.grace, self.notify, self.waits, self._due = number, name, grace, notify, waits, due
        self.token = self.history = 0
        self.lease: Lease | None = None
        """The replica's lease, if that has covered this request without a gap since its claim was submitted."""
        self.queued = False
        """Whether the lock was found to be taken. Unless the request ``waits``, it is not in the queue."""
        self.claiming = False
        """Whether the request has reached the head of the queue, and only its token is outstanding."""
        self.error: CorosyncError | None = None
        self._phases = [(Phase.ACTIVE, "")]
        """The phases reached, each with any reason for a loss. An assignment could undo that of another thread."""

    @property
    def valid_until(self) -> float:
        lease = self.lease
        return -math.inf if lease is None else lease.term.valid_until(self.grace)

    @property
    def phase(self) -> Phase:
        return max(self._phases)[0]

    @property
    def ended(self) -> bool:
        return self.phase >= Phase.RELEASED

    @property
    def lost(self) -> str:
        """The reason, if the lock was lost."""
        return max(self._phases)[1]

    def is_held(self, now: float) -> bool:
        """Latch an expiry: the replica may be about to extend the lease, but a lock seen as lost must stay lost."""
        if self.token and self.phase is Phase.ACTIVE and now >= self.valid_until:
            self._advance(Phase.OVERDUE)
        return bool(self.token) and self.phase is Phase.ACTIVE

    def release(self) -> None:
        """Give up the lock, or the place in its queue."""
        self._advance(Phase.RELEASED)

    def fail(self, reason: str, error: CorosyncError | None) -> None:
        """End the request with the reason why its lock was lost, or with the error that ends the wait for it."""
        self.error = error
        self._advance(Phase.FAILED, reason)

    def _advance(self, phase: Phase, reason: str = "") -> None:
        self._phases.append((phase, reason))
        self._due.append(self.number)


class LockRequests:
    """The requests that have not ended, by number."""

    def __init__(self, state: DictionaryState) -> None:
        self._state = state
        self._wanted: dict[int, Request] = {}
        self.granted: dict[int, Request] = {}
        """The requests by their tokens. Some may have ended."""
        self._declared: dict[str, bool] = {}
        """What ``declare`` was told first. ``setdefault`` is atomic, and unlike a mutex it is safe in a signal handler."""
        self._serials = count(1)
        self._record = LeaseRecord(self._serials)
        self._due: deque[int] = deque()
        """The numbers of the requests to visit. Any thread may add to it."""
        self._situation: object = None
        """What every request depends on. When it changes, all are visited."""
        self._warned_of_tokens = False

    def declare(self, *, has_locks: bool) -> None:
        """Note a new lock, or a write that has neither a token nor ``lock=False``. Raises BadOperation if there are both."""
        if self._declared.setdefault("has locks", has_locks) != has_locks:
            raise BadOperation(
                "cannot create a lock, because an earlier write to this dictionary had no token"
                if has_locks
                else "this write has no token, but its dictionary has a lock",
                "outside 'with lock:', pass lock=token to each write that needs a lock, and lock=False to each that does not",
            )

    def add(self, name: str, grace: float | None, notify: Callable[[Request], object], *, waits: bool = True) -> Request:
        """Request a lock. Any thread may call this; the replica acts on the request when it next runs. Raises QueueFull.

        ``grace`` is its lease: None for the default, or at least half the failure timeout.
        """
        if len(self._wanted) >= REQUEST_LIMIT and sum(not each.ended for each in list(self._wanted.values())) >= REQUEST_LIMIT:
            raise QueueFull(f"this replica holds or awaits {REQUEST_LIMIT} locks")
        grace = grace and min(grace, LEASE_LIMIT_SECONDS)
        while (number := request_number(next(self._serials), grace)) in self._wanted:
            pass  # The serial numbers have wrapped around.
        request = self._wanted[number] = Request(number, name, grace, notify, waits, self._due)
        self._due.append(number)
        return request

    def follow(self, replica: LocalReplica) -> None:
        """Bring the requests up to date with the lease, the status and the table."""
        locks, lease = self._state.locks, replica.leases.own
        default = self._record_default(replica)
        lease.limit_default(default)
        if replica.now >= lease.term.valid_until(min(lease.term.default, replica.peers.failure_timeout / 2) or None):
            self._check_lease(replica)
        lease.extend(default)
        # The table counts as well, because a snapshot replaces it.
        situation = replica.status, locks, default, self._record.in_force
        if situation != self._situation:
            self._situation = situation
            locks.on_change = partial(self._table_changed, replica.owner)
            self._due.extend([*self._wanted, *locks.requests.get(replica.owner, ())])
        if self._due:
            self._visit(replica, dict.fromkeys(self._due.popleft() for _ in range(len(self._due))))

    def _record_default(self, replica: LocalReplica) -> float:
        applied = self._state.locks.requests.get(replica.owner, ())
        default = self._record.update(replica.leases.default, applied)
        if (self._wanted or applied) and self._record.wanted not in applied and replica.status.state is State.READY:
            self._submit(replica, Operation.ACQUIRE, self._record.wanted, DEFAULT_LEASE)
        return default

    def _check_lease(self, replica: LocalReplica) -> None:
        """End the locks, and spoil the claims, that the lease no longer covers. Others may be waiting for its renewal."""
        for request in list(self._wanted.values()):
            if replica.now >= request.valid_until:
                if request.token:
                    self._follow(replica, request)
                else:
                    request.lease = None
                    self._due.append(request.number)

    def _table_changed(self, own: Owner, owner: Owner, number: int) -> None:
        if owner == own:
            self._due.append(number)

    def _visit(self, replica: LocalReplica, numbers: Collection[int]) -> None:
        # Releases go first, so that a new request does not queue behind its predecessor.
        requests = [request for number in numbers if (request := self._wanted.get(number))]
        for request in requests:
            if request.token or request.ended:
                self._follow(replica, request)
        applied, records = self._state.locks.requests.get(replica.owner, ()), (self._record.wanted, self._record.in_force)
        unwanted = [number for number in numbers if number in applied and number not in self._wanted and number not in records]
        if unwanted and replica.status.state is State.READY:
            self._release(replica, unwanted)
        for request in requests:
            if not request.token and not request.ended:
                self._follow(replica, request)

    def _release(self, replica: LocalReplica, numbers: list[int]) -> None:
        """A release must not overtake the writes that need its lock, or they would fail although it was never lost."""
        queued = enumerate(replica.queued_commands(), 1)
        last_writes = {number: place for place, command in queued for number in required_request_numbers(command)}
        for number in numbers:
            self._submit(replica, Operation.RELEASE, number, behind=last_writes.get(number, 0))

    def _follow(self, replica: LocalReplica, request: Request) -> None:
        state = replica.status.state
        if request.ended:
            self._forget(request)
        elif request.token:
            if reason := self._reason_for_loss(replica, request):
                self._end(request, reason=reason)
        elif state in (State.CLOSED, State.LOST):
            self._end(request, error=BadHandle("the replica was closed") if state is State.CLOSED else StateLost(state.value))
        elif state is State.READY and (request.waits or not request.queued):
            self._ask(replica, request)

    def _reason_for_loss(self, replica: LocalReplica, request: Request) -> str:
        """Return why a lock that was granted is no longer held, or nothing."""
        state, term = replica.status.state, replica.leases.own.term
        if state not in _TRANSIENT:
            return f"this replica's state is {state.name} ({state.value})"
        if request.history != replica.status.history:
            return "the service has started a new history"
        if term.renewed_at == -math.inf:
            return "this node is no longer in a ring with a majority of the replicas"
        valid_until = term.valid_until(request.grace or term.default or replica.leases.default)
        if request.phase is Phase.OVERDUE or replica.now >= valid_until:
            return (
                f"its lease of {valid_until - term.renewed_at:.1f} s ran out: this process was paused or blocked, "
                "or could not reach a majority of the replicas"
            )
        is_first = self._state.locks.is_first(request.name, replica.owner, request.number)
        return "" if is_first and term.default else "the other replicas took this one for gone, and have released it"

    def _ask(self, replica: LocalReplica, request: Request) -> None:
        """Join the queue, or claim the token at its head. Either command yields a token if the lock is free."""
        locks, lease = self._state.locks, replica.leases.own
        first = request.claiming = locks.is_first(request.name, replica.owner, request.number)
        is_covered = replica.now < lease.term.valid_until(request.grace)
        if lease.term.default and (is_covered if first else request.number not in locks.requests.get(replica.owner, ())):
            done = partial(self._acquired, replica, request, replica.status.history)
            if self._submit(replica, Operation.ACQUIRE if request.waits else Operation.TRY, request.number, request.name, done):
                request.lease = lease if is_covered else None

    def _acquired(self, replica: LocalReplica, request: Request, history: int, result: bytes) -> None:
        (token,) = NUMBER.unpack(result)
        # If the history has changed, the command's epoch predates a forced recovery.
        if request.ended or history != replica.history:
            return
        is_valid = replica.now < request.valid_until and replica.leases.own.term.default
        if not token:
            request.queued = True
        elif is_valid and self._state.locks.is_first(request.name, replica.owner, request.number):
            self.granted[token] = request
            request.history, request.token = history, token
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

    def _end(self, request: Request, *, reason: str = "", error: CorosyncError | None = None) -> None:
        request.fail(reason, error)
        self._forget(request)
        _notify(request)

    def _forget(self, request: Request) -> None:
        self._wanted.pop(request.number, None)
        if self.granted.get(request.token) is request:
            del self.granted[request.token]

    def _submit(
        self,
        replica: LocalReplica,
        operation: Operation,
        number: int,
        name: str = "",
        then: Callable[[bytes], object] | None = None,
        behind: int = 0,
    ) -> bool:
        def done(outcome: Outcome) -> None:
            self._due.append(number)
            if then is not None and isinstance(outcome, bytes):
                then(outcome)

        command = extended_command(operation, replica.owner, number, self._state.token_epoch(replica.status.epoch), name.encode())
        return replica.submit((operation, number), command, done, behind)


def _notify(request: Request) -> None:
    try:
        request.notify(request)
    except Exception:
        logger.exception("a lock's callback raised an exception")
