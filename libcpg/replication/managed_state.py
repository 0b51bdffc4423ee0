"""A dictionary's state, with the local replica's housekeeping: upgrading the format, acquiring locks and expiring dead owners.

Each call of ``manage`` compares the desired state with the replicated state, and submits the difference. So a command that was
lost, failed or rolled back by a forced recovery needs no special handling. This module does no I/O.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Final

from coroipc.errors import BadHandle, CorosyncError, NotSupported, QueueFull
from libcpg.replication.core import Core, Managed
from libcpg.replication.dictionary_state import NOT_UPGRADED, DictionaryState, Operation, extended_command
from libcpg.replication.errors import StateLost
from libcpg.replication.lock_table import Owner
from libcpg.replication.log import logger
from libcpg.replication.status import State
from libcpg.replication.submissions import Internal, Outcome
from libcpg.replication.wire import NUMBER

REQUEST_LIMIT: Final = 1024
"""The maximum number of locks that one replica can hold or wait for."""
_TRANSIENT: Final = (State.READY, State.RECOVERING, State.NO_MAJORITY)


class Request:
    """A request for a lock, valid until it is released or lost. Any thread may read it, and set ``overdue`` and ``ended``."""

    def __init__(self, name: str, number: int, grace: float, notify: Callable[[Request], object]) -> None:
        self.name, self.number, self.grace, self.notify = name, number, grace, notify
        self.token = self.history = 0
        self.valid_until = -math.inf
        self.queued = self.overdue = self.ended = self.lost = False
        self.error: CorosyncError | None = None


class ManagedState(DictionaryState, Managed):
    """The state machine behind ``ReplicatedDictionary``."""

    def __init__(self) -> None:
        super().__init__()
        self._wanted: dict[int, Request] = {}
        self._numbers = count(1)
        self._in_flight: set[tuple[Operation, Owner, int]] = set()

    def request(self, name: str, grace: float, notify: Callable[[Request], object]) -> Request:
        """Request a lock. Any thread may call this; the replica acts on the request when it next runs. Raises QueueFull."""
        if sum(not each.ended for each in list(self._wanted.values())) >= REQUEST_LIMIT:
            raise QueueFull(f"this replica holds or awaits {REQUEST_LIMIT} locks")
        request = Request(name, next(self._numbers), grace, notify)
        self._wanted[request.number] = request
        return request

    def manage(self, core: Core, now: float) -> None:
        status = core.status
        if not self.upgraded and status.state not in (State.LOST, State.CLOSED) and core._peers.all_extended:
            # Submit the upgrade early, so that it precedes the first writes.
            self._submit(core, Operation.UPGRADE, (0, 0), 0, math.inf)
        if self.upgraded and not core._peers.requires_extended:
            # Discard any snapshot from before the upgrade: an older replica could restore it, and would then skip the extended
            # commands.
            core._snapshots.release()
        core._peers.requires_extended = self.upgraded
        # Releases go first, so that a new request does not queue behind its predecessor.
        requests = list(self._wanted.values())
        for request in requests:
            if request.token or request.ended:
                self._follow(core, request, now)
        for number in self.locks.requests.get(core._owner, ()) if status.state is State.READY else ():
            if number not in self._wanted:
                self._submit(core, Operation.RELEASE, core._owner, number, now)
        for request in requests:
            if not request.token and not request.ended:
                self._follow(core, request, now)
        for owner in {*self.locks.requests, *self.ephemeral} if status.is_leader else ():
            if owner != core._owner and core._peers.is_gone(*owner):
                self._submit(core, Operation.EXPIRE, owner, 0, now)

    def _follow(self, core: Core, request: Request, now: float) -> None:
        state, first = core.status.state, self.locks.is_first(request.name, core._owner, request.number)
        if request.ended:
            self._wanted.pop(request.number, None)
        elif request.token:
            in_touch = state in _TRANSIENT and core._peers.has_majority and now < request.valid_until and not request.overdue
            if not (first and in_touch and request.history == core.status.history):
                self._end(request, None)
            elif state is State.READY:
                request.valid_until = max(request.valid_until, core._peers.majority_heard(now) + request.grace)
        elif state in (State.CLOSED, State.LOST):
            self._end(request, BadHandle("the replica was closed") if state is State.CLOSED else StateLost(state.value))
        elif state is State.READY and not self.upgraded:
            if not self._in_flight:
                self._end(request, NotSupported(NOT_UPGRADED))
        elif state is State.READY and (first or request.number not in self.locks.requests.get(core._owner, ())):
            done = partial(self._acquired, core, request, core.status.history)
            self._submit(core, Operation.ACQUIRE, core._owner, request.number, now, request.name, done)

    def _acquired(self, core: Core, request: Request, history: int, result: bytes) -> None:
        (token,) = NUMBER.unpack(result)
        now = core._now
        # If the history has changed, the command's epoch predates a forced recovery.
        if request.ended or history != core._history:
            return
        valid_until = core._peers.majority_heard(now) + request.grace
        if not token:
            request.queued = True
        elif self.locks.is_first(request.name, core._owner, request.number) and now < valid_until:
            request.history, request.valid_until, request.token = history, valid_until, token
        _notify(request)

    def _end(self, request: Request, error: CorosyncError | None) -> None:
        request.error, request.lost, request.ended = error, bool(request.token), True
        self._wanted.pop(request.number, None)
        _notify(request)

    def _submit(
        self,
        core: Core,
        operation: Operation,
        owner: Owner,
        number: int,
        now: float,
        name: str = "",
        then: Callable[[bytes], object] | None = None,
    ) -> None:
        key = operation, owner, number

        def done(outcome: Outcome) -> None:
            self._in_flight.discard(key)
            if then is not None and isinstance(outcome, bytes):
                then(outcome)

        if key not in self._in_flight:
            self._in_flight.add(key)
            command = extended_command(operation, owner, number, core.status.epoch, name.encode())
            # The deadline keeps a former leader from expiring an owner long after that owner has returned.
            core._submissions.add_internal(Internal(command, done, now + core._peers.failure_timeout))


def _notify(request: Request) -> None:
    try:
        request.notify(request)
    except Exception:
        logger.exception("a lock's callback raised an exception")
