"""Locks with fencing tokens, on a replicated dictionary."""

from __future__ import annotations

import asyncio
import inspect
import queue
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import suppress
from typing import Any, TypeVar, cast

from coroipc.caller import deadline_after, remaining
from coroipc.errors import BadOperation, InvalidParameter
from libcpg.replication.async_replica import TIMEOUT, AsyncReplica
from libcpg.replication.dictionary import AsyncReplicatedDictionary, ReplicatedDictionary
from libcpg.replication.errors import NotApplied
from libcpg.replication.lock_blocks import AcquireCall, Scopes
from libcpg.replication.lock_conditions import is_held
from libcpg.replication.protocol.log import logger
from libcpg.replication.state.commands import encode_key
from libcpg.replication.state.dictionary import DictionaryState
from libcpg.replication.state.lock_table import DEFAULT_LEASE
from libcpg.replication.status import State
from libcpg.replication.timeouts import check_timeout
from libcpg.replication.upkeep.lock_requests import LockRequests, Request
from libcpg.replication.values import Holder

F = TypeVar("F", bound=Callable[..., object])


class _Lock:
    """The base class of ``Lock`` and ``AsyncLock``."""

    def __init__(self, replica: AsyncReplica[Any], name: str, grace: float | None, on_lost: Callable[[], object] | None) -> None:
        encode_key(name)
        if name == DEFAULT_LEASE:
            raise InvalidParameter(f"name: {name!r} is reserved")
        if grace is not None and not grace >= replica._failure_timeout / 2:
            raise InvalidParameter(f"grace: expected at least half the failure timeout, got {grace!r}")
        self._requests: LockRequests = replica._machine.requests
        self._requests.declare(has_locks=True)
        self._replica, self._name, self._on_lost = replica, name, on_lost
        self._grace = None if grace is None else float(grace)  # Compiled code accepts no other kind of number.
        self._scopes = Scopes(replica, name)
        self._request: Request | None = None
        self._beginning = threading.Lock()

    @property
    def token(self) -> int | None:
        """The fencing token while the lock is held, else None.

        This is the token of the latest acquisition. For a write, pass the one that the job was started with instead.
        """
        request = self._request
        return request.token if request is not None and is_held(self._replica, request) else None

    @property
    def held(self) -> bool:
        """Whether this process still holds the lock, as far as it knows.

        It is False as soon as the lease has run out or the connection to the daemon has closed, even in a blocked event loop.
        It then stays False until the lock is acquired again.
        """
        return self.token is not None

    def release(self) -> None:
        """Give up the lock without waiting for a confirmation. It does nothing if the lock is not held."""
        self._scopes.close_call()
        request = self._request
        if request is not None and not request.ended and not self._replica._is_inherited:
            if not request.token or is_held(self._replica, request):  # The replica ends a lost lock, and reports the loss.
                request.release()
            self._wake()

    def _wake(self) -> None:
        raise NotImplementedError

    def _signal(self) -> None:
        raise NotImplementedError

    def _begin(self, waits: bool) -> Request:
        self._replica._open_core()
        in_use = BadOperation(f"the lock {self._name!r} is held or awaited through this object; each user needs its own")
        if not self._beginning.acquire(blocking=False):
            raise in_use
        try:
            if self._request is not None and not self._request.ended and (self.held or not self._request.token):
                raise in_use
            self.release()
            self._replica._warn_without_directory()
            request = self._request = self._requests.add(self._name, self._grace, self._changed, waits=waits)
        finally:
            self._beginning.release()
        self._wake()
        return request

    def _enter(self, token: int) -> int:
        self._scopes.open_block(token, self._requests.granted.get(token))
        return token

    def _exit(self) -> None:
        """Close the caller's block, or else the oldest, and release the lock unless it is now another block's."""
        self._scopes.close_block()
        if self._request is None or not self._scopes.has_block_for(self._request.token):
            self.release()

    def _find_holder(self, state: DictionaryState) -> Holder | None:
        return state.locks.holder(self._name)

    def _changed(self, request: Request) -> None:
        self._signal()
        if request.lost:
            logger.warning("lost the lock %r, because %s", self._name, request.lost)
            if self._on_lost is not None:
                self._on_lost()

    def _phases(self, request: Request, timeout: float | None, wait: bool) -> Iterator[tuple[Callable[[], bool], float | None]]:
        """Yield the conditions to wait for in turn, each with its time limit.

        ``timeout`` limits the wait in the queue, and that for a majority. The round trips before and after it are not counted,
        except for ``try_acquire``, which has nothing else to limit.
        """

        def is_decided() -> bool:
            return request.ended or bool(request.token) or (request.queued and not request.waits)

        def is_answered() -> bool:
            return is_decided() or request.queued or self._replica.status.state is not State.READY

        if timeout == 0 or (wait and timeout is not None):
            yield is_answered, self._replica._failure_timeout
        yield is_decided, timeout
        if request.claiming and self._replica.status.state is State.READY:
            yield is_decided, self._replica._failure_timeout

    def _outcome(self, request: Request, call: AcquireCall, wait: bool) -> int | None:
        if request.token:
            self._scopes.open_call(call)
            return request.token
        if request.error is not None:
            raise request.error
        if wait or not request.queued:
            raise NotApplied(f"the lock {self._name!r} was not acquired ({self._replica.status.state.value})")
        return None


class Lock(_Lock):
    """A fair lock that is released when its holder exits. As a context manager, it yields the fencing token.

    Inside that block, and in the tasks that it starts, writes to the lock's dictionary raise LockLost once the lock is lost or
    released. Every other write to that dictionary must pass ``lock=token`` or ``lock=False``. So must the writes of a task
    between its ``acquire`` and ``release``, even inside another lock's block.

    A paused holder may act before it learns of the loss. Send the token with every request to the protected
    resource, which must reject tokens lower than the highest it has seen. Tokens only increase, but **without a state_directory
    on every replica they rely on the clock when the service loses its state**.
    """

    def __init__(
        self,
        dictionary: ReplicatedDictionary,
        name: str,
        *,
        grace: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> None:
        """Create a lock without acquiring it.

        Raises InvalidParameter, NameTooLong, and BadOperation if an earlier write had neither a token nor ``lock=False``.

        :param dictionary: The dictionary that stores the lock.
        :param name: Locks of the same name exclude each other, even within a process. Lock names are separate from keys.
        :param grace: The lease: the holder gives up after this many seconds without contact with a majority, and the others wait
            as long. At least half the failure timeout, and more than 30 days counts as that. The default follows the daemon's
            timers, and outlasts the stall that the loss of another host causes.
        :param on_lost: Called in the replica's thread when the lock is lost. It must not block.
        """
        super().__init__(dictionary._replica, name, grace, on_lost)
        self._dictionary = dictionary
        self._signals: queue.SimpleQueue[None] = dictionary._new_queue()  # Unlike an Event, it is safe in a signal handler.

    def acquire(self, timeout: float | None = None) -> int:
        """Wait for the lock, and return its token. Raises NotApplied (timeout), StateLost, QueueFull, BadHandle.

        ``timeout`` limits the wait in the queue, so a free lock is acquired even with 0. Asking for the lock and claiming it may
        each add up to ``failure_timeout``.
        """
        token = self._acquire(timeout, wait=True)
        assert token is not None
        return token

    def try_acquire(self, timeout: float | None = TIMEOUT) -> int | None:
        """Like ``acquire``, but return None if the lock is already held or has waiters. It never joins the queue.

        A positive ``timeout`` limits the round trip.
        """
        return self._acquire(timeout, wait=False)

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is no longer held. Return False if it is still held after ``timeout`` seconds."""
        return self._wait(lambda: not self.held, timeout, poll=self._replica._failure_timeout / 10)

    def holder(self, *, local: bool = False, timeout: float | None = TIMEOUT) -> Holder | None:
        """Return the node and token of whoever holds a lock of this name, or None. It is a read, like ``Replica.read``.

        A holder that has failed is returned until its lease has run out.
        """
        return self._dictionary.read(self._find_holder, local=local, timeout=timeout)

    def __enter__(self) -> int:
        return self._enter(self.acquire())

    def __exit__(self, *unused: object) -> None:
        self._exit()

    def _acquire(self, timeout: float | None, wait: bool) -> int | None:
        self._dictionary._check_may_wait()
        check_timeout(timeout)
        request, token = self._begin(waits=wait and timeout != 0), None
        try:
            for condition, limit in self._phases(request, timeout, wait):
                self._wait(condition, limit, poll=1.0)
            token = self._outcome(request, AcquireCall(self._scopes), wait)
        finally:
            if token is None:
                self.release()
        return token

    def _wait(self, condition: Callable[[], bool], timeout: float | None, poll: float) -> bool:
        """Wait for a notification, but also poll: the replica's thread may be stuck, or another waiter may consume it."""
        deadline = deadline_after(timeout)
        while not condition():
            self._dictionary._check_may_wait()
            if (left := remaining(deadline)) == 0:
                return False
            with suppress(queue.Empty):
                self._signals.get(timeout=min(poll, 1.0, left or 1.0))
        return True

    def _wake(self) -> None:
        self._dictionary._wake()
        self._signal()

    def _signal(self) -> None:
        if self._signals.empty():
            self._signals.put(None)


def _coroutine_function(function: F) -> F:
    """Let ``inspect`` and ``unittest.mock`` treat a function that returns a coroutine like an ``async def``."""
    if sys.version_info >= (3, 12):
        inspect.markcoroutinefunction(function)
    else:
        vars(function)["_is_coroutine"] = vars(asyncio.coroutines)["_is_coroutine"]
    return function


class AsyncLock(_Lock):
    """The asyncio variant of ``Lock``, for ``async with``. Cancelling a waiter removes it from the queue."""

    def __init__(
        self,
        dictionary: AsyncReplicatedDictionary,
        name: str,
        *,
        grace: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> None:
        """The parameters are those of :class:`Lock`."""
        super().__init__(dictionary, name, grace, on_lost)
        self._event = asyncio.Event()

    # These two note the call before they return a coroutine, because gather() or wait_for() may run that in another task.
    @_coroutine_function
    def acquire(self, timeout: float | None = None) -> Coroutine[Any, Any, int]:
        """``Lock.acquire`` for asyncio."""
        return cast("Coroutine[Any, Any, int]", self._acquire(AcquireCall(self._scopes), timeout, wait=True))

    @_coroutine_function
    def try_acquire(self, timeout: float | None = TIMEOUT) -> Coroutine[Any, Any, int | None]:
        """``Lock.try_acquire`` for asyncio."""
        return self._acquire(AcquireCall(self._scopes), timeout, wait=False)

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """``Lock.wait_lost`` for asyncio."""
        return await self._wait(lambda: not self.held, timeout)

    async def holder(self, *, local: bool = False, timeout: float | None = TIMEOUT) -> Holder | None:
        """``Lock.holder`` for asyncio."""
        return await self._replica.read(self._find_holder, local=local, timeout=timeout)

    async def __aenter__(self) -> int:
        return self._enter(await self.acquire())

    async def __aexit__(self, *unused: object) -> None:
        self._exit()

    async def _acquire(self, call: AcquireCall, timeout: float | None, wait: bool) -> int | None:
        check_timeout(timeout)
        request, token = self._begin(waits=wait and timeout != 0), None
        try:
            for condition, limit in self._phases(request, timeout, wait):
                await self._wait(condition, limit)
            token = self._outcome(request, call, wait)
        finally:
            if token is None:
                self.release()
        return token

    async def _wait(self, condition: Callable[[], bool], timeout: float | None) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while not condition():
                    self._event.clear()
                    await self._event.wait()
        return condition()

    def _wake(self) -> None:
        self._replica._wake()
        self._signal()

    def _signal(self) -> None:
        self._event.set()
