"""``Replica``: the blocking front end. It runs an ``AsyncReplica`` in a thread, so the protocol continues between calls."""

from __future__ import annotations

import asyncio
import ctypes
import os
import queue
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Collection
from concurrent.futures import Future
from contextlib import suppress
from contextvars import Context
from functools import partial
from types import EllipsisType
from typing import Any, Final, Generic, Self, TypeVar

from coroipc.channel import CLOSE_TIMEOUT
from coroipc.errors import BadOperation, CorosyncError, InheritedConnection, QueueFull
from coroipc.system import current_system
from libcpg.replication.async_replica import TIMEOUT, AsyncReplica
from libcpg.replication.core import FAILURE_TIMEOUT
from libcpg.replication.errors import NotApplied, OutcomeUnknown
from libcpg.replication.greenlets import own_running_loop
from libcpg.replication.protocol.machine import StateMachine
from libcpg.replication.protocol.submissions import QUEUED_COMMANDS_LIMIT, Outcome, call_back, check_command
from libcpg.replication.status import State, Status
from libcpg.replication.timeouts import deadline_for, thread_timeout
from libcpg.session import Group

M = TypeVar("M", bound=StateMachine)
R = TypeVar("R")
_Posted = tuple[bytes, Callable[[Outcome], object], float]

_REPORT_SECONDS: Final = 0.5
"""By how much a call may outlast its timeout if the replica's thread is blocked."""
_WAKE_SECONDS: Final = 50e-6
"""About how long a thread needs to wake, and to submit its next command."""
_LONGEST_PAUSE: Final = 0.002

# Unlike os.write, this keeps the interpreter lock, so a thread can finish a burst of submissions before the batch is formed.
_write = ctypes.PyDLL(None)["write"]
_write.argtypes = [ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t]


class Replica(Generic[M]):
    """One replica of a state machine. Thread-safe; use it as a context manager.

    The state machine and the callbacks run in the replica's own thread, without any caller's context variables. They must not
    block. If they, or the query of a read, try to wait for this replica, they get BadOperation.
    """

    def __init__(
        self,
        group: Group,
        machine: M,
        replicas: Collection[int],
        *,
        create: bool = False,
        failure_timeout: float = FAILURE_TIMEOUT,
        on_change: Callable[[Status], object] | None = None,
        state_directory: str | os.PathLike[str] | EllipsisType | None = ...,
        strict_results: bool | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
    ) -> None:
        """Join the group without waiting for the other replicas. If the daemon restarts later, the replica reconnects.

        Raises Exist (this node already runs a replica of the group), InvalidParameter, LibraryError, TimedOut, AccessDenied, and
        OSError, NotSupported or BadOperation for the state directory. While it loads that, it also raises any exception of
        ``restore``. It raises one of ``apply`` that the command did not raise when it was first applied, unless it hears a
        majority with the state within ``failure_timeout``.

        :param group: Name of the process group that the replicas share.
        :param machine: The StateMachine, in its initial state.
        :param replicas: Ids of the nodes that run a replica. Must be the same on all of them.
        :param create: Whether to start from the initial state if all replicas are present and none has state.
        :param failure_timeout: Seconds of silence after which the other replicas consider a replica failed.
        :param on_change: Called with each new Status.
        :param state_directory: Directory for the replica's log. With it, a command is confirmed only once it is on disk.
            None keeps the state in memory. You must pass one or the other.
        :param strict_results: Whether to stop with Diverged if the results differ from a majority's, rather than only report
            that in ``Status.differing_results``. The default is on, except in a service that was created with False or by
            version 1.3.0; see ``make_strict``. Use the same value on all replicas.
        :param instance: Name of the daemon instance. Default: ``COROSYNC_INSTANCE``, or the unnamed instance.
        :param socket_directory: Directory of the daemon's sockets, if they are in the file system. Default:
            ``COROSYNC_SOCKET_DIRECTORY``.
        :param server_user: Name or uid of the daemon's user, if neither root nor the caller. Default: ``COROSYNC_SERVER_USER``.
        """
        self._replica = AsyncReplica(
            group,
            machine,
            replicas,
            create=create,
            failure_timeout=failure_timeout,
            on_change=on_change,
            state_directory=state_directory,
            strict_results=strict_results,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
        )
        current_system.get().before_blocking(type(self).__name__)
        self._machine = machine
        # Reentrant, so that callbacks and signal handlers can read.
        self._exclusive = self._replica._exclusive = threading.RLock()
        self._inbox: deque[_Posted] = deque()
        self._new_queue: Callable[[], queue.SimpleQueue[Any]] = queue.SimpleQueue
        """The class that suits the replica's thread, even if gevent replaces it later."""
        self._wake_due = self._ended = False
        self._woken = 0
        """How many blocked threads have been answered since commands were last taken."""
        self._reader: int | None = None
        """The thread whose query is running."""
        self._close_error: BaseException | None = None
        self._pid = os.getpid()
        self._loop = asyncio.SelectorEventLoop()
        self._wake_reader, self._wake_writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        for descriptor in (self._wake_reader, self._wake_writer):
            # Close the pipe at garbage collection rather than in close(), when another thread may be about to write to it.
            weakref.finalize(self, os.close, descriptor).atexit = False
        self._closing = self._loop.create_future()
        connected: Future[None] = Future()
        # On some builds of Python, a thread inherits its creator's context variables.
        self._thread = threading.Thread(target=Context().run, args=(self._run, connected), name="libcpg-replica", daemon=True)
        self._thread.start()
        try:
            connected.result()
        except BaseException:
            self.close()
            raise

    @property
    def status(self) -> Status:
        """The current Status. In a forked child it is CLOSED."""
        return self._replica.status

    def submit(self, command: bytes, timeout: float | None = TIMEOUT) -> bytes:
        """Apply a command on all replicas, and return its result once a majority has it.

        The command is retried through leader changes and reconnections for ``timeout`` seconds (None: indefinitely), and is
        applied at most once. Raises NotApplied, OutcomeUnknown, StateLost, CommandFailed, TooBig, QueueFull, BadHandle.
        """
        check_command(command)
        return self._wait(command, timeout)

    def submit_nowait(self, command: bytes, timeout: float | None = TIMEOUT) -> Future[bytes]:
        """Like ``submit``, but return a future, which cannot be cancelled. Commands are applied in submission order."""
        future = _Result(self._check_may_wait)
        future.set_running_or_notify_cancel()
        self.submit_with_callback(command, partial(_finish, future), timeout)
        return future

    def submit_with_callback(self, command: bytes, done: Callable[[Outcome], object], timeout: float | None = TIMEOUT) -> None:
        """Like ``submit_nowait``, but cheaper: the replica's thread calls ``done`` with the result or the exception."""
        check_command(command)
        self._post(command, done, timeout)

    def read(self, query: Callable[[M], R], *, local: bool = False, timeout: float | None = TIMEOUT) -> R:
        """Return ``query(machine)``. The query must not modify the state, and should copy anything mutable that it returns.

        The read is linearizable: it reflects every command confirmed anywhere before the call. A ``local`` read needs no majority
        and may be stale; it waits only until the replica first has state. Raises NotApplied (timeout), StateLost, BadHandle.
        """
        deadline = deadline_for(timeout, time.monotonic())
        if not (local and self._replica._open_core().has_state):
            self.wait_ready(timeout)
        if not self._exclusive.acquire(timeout=_seconds_until(deadline) or -1):
            raise NotApplied("the state machine, a callback or another query is blocking the replica")
        outer = self._reader
        try:
            self._reader = threading.get_ident()
            self._replica._open_core()
            return query(self._machine)
        finally:
            self._reader = outer
            self._exclusive.release()

    def wait_ready(self, timeout: float | None = TIMEOUT) -> None:
        """Wait until this replica is up to date and part of a majority. Raises NotApplied (timeout), StateLost, BadHandle."""
        self._wait(b"", timeout)

    def force_recovery(self) -> None:
        """Continue from the newest state among the replicas present, or from the initial state if they have none.

        Confirmed commands may be lost. Raises BadOperation unless the state is LOST, WAITING or DIVERGED, and if it would
        have to choose between a backup and another state.
        """
        core = self._replica._open_core()
        with self._exclusive:
            core.force_recovery()
        self._wake()

    def make_strict(self, timeout: float | None = TIMEOUT) -> None:
        """Make an existing service strict, as a new one is. Call it once, on any replica.

        This cannot be undone. Raises BadOperation unless all replicas are running and their results agree, or if ``apply`` has
        returned a pickle in this process, and otherwise as ``submit`` does.
        """
        self.submit(self.read(lambda _: self._replica._open_core()._strict_command(), timeout=timeout), timeout)

    def backup(self, path: str | os.PathLike[str], timeout: float | None = TIMEOUT) -> None:
        """Write the state to a file, with every command confirmed before the call. The service keeps running.

        An existing file, or the target of a symbolic link, is replaced only once the new one is complete. Raises OSError,
        InvalidParameter for a pipe, a device or a path in the state directory, and otherwise as ``read`` does.
        """
        self.read(lambda _: self._replica._prepare_backup(path), timeout=timeout)()

    def close(self) -> None:
        """Leave the group. Pending commands raise NotApplied or OutcomeUnknown. Idempotent, and safe in a signal handler.

        With a ``state_directory``, it waits until a snapshot is stored. If that fails, it logs an error, and the log remains.
        Python's exit closes a replica that is still open, and waits up to 20 s for that.
        """
        if os.getpid() != self._pid:
            return
        with suppress(RuntimeError):  # The loop is closed already.
            self._loop.call_soon_threadsafe(self._closing.cancel)
        if threading.get_ident() in (self._thread.ident, self._reader):
            return
        # Bounded, because a signal handler may have interrupted a read whose lock the thread is waiting for.
        self._thread.join(2 * CLOSE_TIMEOUT)
        while self._replica._directory and self.status.state is State.CLOSED and not self._ended:
            time.sleep(0.01)  # Before Python 3.13, join() returns immediately once a signal has interrupted it.
        error, self._close_error = self._close_error, None
        if error is not None:
            raise error

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *unused: object) -> None:
        self.close()

    def _check_may_wait(self) -> None:
        if self._replica._is_inherited:
            raise InheritedConnection(f"process {self._pid} runs this replica")
        if threading.get_ident() in (self._thread.ident, self._reader) and not self._ended:
            raise BadOperation("a callback or query cannot wait for its own replica; use submit_nowait or a local read")

    def _wait(self, command: bytes, timeout: float | None) -> bytes:
        self._check_may_wait()
        outcomes: queue.SimpleQueue[Outcome] = self._new_queue()
        posted = self._post(command, partial(self._answer, outcomes), timeout)
        try:
            outcome = outcomes.get(timeout=_seconds_until(posted[2]))
        except queue.Empty:
            reason = "the state machine, a callback or a query is blocking the replica"
            try:
                self._inbox.remove(posted)
            except (ValueError, IndexError):  # The replica's thread has already taken the command.
                raise (OutcomeUnknown if command else NotApplied)(reason) from None
            raise NotApplied(reason) from None
        if not isinstance(outcome, bytes):
            raise outcome
        return outcome

    def _answer(self, outcomes: queue.SimpleQueue[Outcome], outcome: Outcome) -> None:
        outcomes.put(outcome)
        self._woken += 1
        if self._woken == 2 and not self._ended:
            self._loop.call_soon(self._await_callers)

    def _await_callers(self) -> None:
        """Let the threads that have just been answered submit again, or they would all miss the next batch."""
        time.sleep(min(self._woken * _WAKE_SECONDS, _LONGEST_PAUSE))
        self._drain()

    def _post(self, command: bytes, done: Callable[[Outcome], object], timeout: float | None) -> _Posted:
        """Pass a command, or an empty one for a barrier, to the replica's thread."""
        self._replica._open_core()
        if len(self._inbox) >= QUEUED_COMMANDS_LIMIT:
            raise QueueFull(f"{len(self._inbox)} commands are waiting for the replica's thread")
        posted = command, done, deadline_for(timeout, time.monotonic())
        self._inbox.append(posted)
        self._wake()
        if self._ended:
            self._reject()
        return posted

    def _wake(self) -> None:
        if not self._wake_due:
            self._wake_due = True
            _write(self._wake_writer, b"x", 1)

    def _drain(self) -> None:
        if self._replica._is_inherited:  # Under gevent, this thread survives a fork, and would take the parent's wake-ups.
            self._loop.remove_reader(self._wake_reader)
            return
        with suppress(BlockingIOError):
            os.read(self._wake_reader, 4096)
        self._wake_due, self._woken = False, 0
        core = self._replica._core
        assert core is not None
        for _ in range(len(self._inbox)):
            try:
                command, done, deadline = self._inbox.popleft()
            except IndexError:  # The submitter has withdrawn the command.
                break
            try:
                core.submit(command, done, deadline) if command else core.barrier(done, deadline)
            except CorosyncError as error:
                call_back(done, error)
        self._replica._turn()

    def _reject(self) -> None:
        with suppress(IndexError):
            while True:
                self._replica._isolated(call_back, self._inbox.popleft()[1], NotApplied("the replica was closed"))

    async def _serve(self, connected: Future[None]) -> None:
        """The loop must not pause between these steps, or Python's exit would take it for ended."""
        await self._replica.connect()
        connected.set_result(None)
        await asyncio.wait([self._closing])
        await self._replica.aclose()

    @own_running_loop()
    def _run(self, connected: Future[None]) -> None:
        try:
            self._loop.add_reader(self._wake_reader, self._drain)
            self._loop.run_until_complete(self._serve(connected))
        except BaseException as error:
            if not connected.done():
                connected.set_exception(error)
            elif self._closing.done():
                self._close_error = error
            else:
                self._replica._failure = error
                self._replica._stop(f"the replica stopped on {error!r}")
                self._loop.run_until_complete(self._replica.aclose())
                raise
        finally:
            self._ended = True
            self._reject()
            self._loop.close()


class _Result(Future[bytes]):
    """A future that refuses to wait if waiting would deadlock."""

    def __init__(self, check_may_wait: Callable[[], None]) -> None:
        super().__init__()
        self._check_may_wait = check_may_wait

    def result(self, timeout: float | None = None) -> bytes:
        if not self.done():
            self._check_may_wait()
        return super().result(thread_timeout(timeout))

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if not self.done():
            self._check_may_wait()
        return super().exception(thread_timeout(timeout))


def _seconds_until(deadline: float) -> float | None:
    """Return how long a caller should wait.

    This slightly exceeds the deadline, because the replica's thread normally reports the timeout itself, with a more specific
    error.
    """
    return thread_timeout(max(deadline - time.monotonic(), 0) + _REPORT_SECONDS)


def _finish(future: Future[bytes], outcome: Outcome) -> None:
    if isinstance(outcome, bytes):
        future.set_result(outcome)
    else:
        future.set_exception(outcome)
