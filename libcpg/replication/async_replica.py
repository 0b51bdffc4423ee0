"""``AsyncReplica``: drives the protocol from an asyncio event loop, and reconnects to the daemon."""

from __future__ import annotations

import asyncio
import decimal
import logging
import math
import os
import sys
import threading
import time
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from contextvars import Context, copy_context
from functools import partial
from pathlib import Path
from types import EllipsisType
from typing import Any, Final, Generic, Self, TypeVar

from coroipc.errors import BadHandle, CorosyncError, InheritedConnection, InvalidParameter, LibraryError, NotSupported
from coroipc.handshake import Daemon
from coroipc.system import current_system
from libcpg.messages import ConfigurationChange
from libcpg.replication.connection import CallbackCpg, may_have_backlog
from libcpg.replication.core import FAILURE_TIMEOUT, Core
from libcpg.replication.daemon_monitor import DaemonMonitor
from libcpg.replication.disk.backup import write_backup
from libcpg.replication.disk.thread import DiskThread
from libcpg.replication.errors import NotApplied
from libcpg.replication.host import Disk, current_host
from libcpg.replication.lock_blocks import forget_locks
from libcpg.replication.protocol.journal import Writer
from libcpg.replication.protocol.log import logger
from libcpg.replication.protocol.machine import StateMachine
from libcpg.replication.protocol.peers import check_settings
from libcpg.replication.protocol.submissions import Outcome, Submission
from libcpg.replication.status import State, Status
from libcpg.replication.timeouts import deadline_for
from libcpg.session import Event, Group, group_name

M = TypeVar("M", bound=StateMachine)
R = TypeVar("R")

TIMEOUT: Final = 10.0
"""Default seconds to wait for a confirmation."""
RECONNECT_PAUSE: Final = 0.2
_CONGESTION_PAUSE: Final = 0.002
_REFILL_SECONDS: Final = 0.02
"""How long a turn waits for the daemon to pass on the events that it has held back."""
_LONGEST_CATCH_UP_SECONDS: Final = 1.0
_LEVELS: Final = {State.LOST: logging.ERROR, State.DIVERGED: logging.ERROR, State.NO_MAJORITY: logging.WARNING}


class AsyncReplica(Generic[M]):
    """The asyncio variant of ``Replica``. Use it with ``async with``, or call ``connect`` and ``aclose``.

    The state machine and the callbacks run in the event loop, with a copy of the context variables of ``connect``. A loop that
    is blocked for ``failure_timeout`` counts as failed. If the loop has ended when Python exits, closing runs no callbacks.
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
        """The parameters are those of :class:`Replica`. The constructor does not connect."""
        check_settings(replicas, failure_timeout)
        if (eventlet := sys.modules.get("eventlet.patcher")) and any(map(eventlet.is_monkey_patched, ("thread", "select"))):
            raise NotSupported("a replica would hang under eventlet", "use gevent, or a process that is not monkey-patched")
        if isinstance(state_directory, EllipsisType):
            raise InvalidParameter(
                "a replica needs a state_directory: pass a path to keep the state when all replicas restart, "
                "or None for a service that may then forget it"
            )
        if state_directory == "":
            raise InvalidParameter("state_directory: expected a path or None, got an empty string")
        self._group = group_name(group)
        self._machine = machine
        # The compiled Core accepts no other truth values.
        create, strict_results = bool(create), None if strict_results is None else bool(strict_results)
        self._make_core = partial(
            Core, machine, replicas=replicas, create=create, failure_timeout=failure_timeout, strict_results=strict_results
        )
        self._replicas, self._failure_timeout = replicas, failure_timeout
        self._directory = None if state_directory is None else os.path.abspath(state_directory)
        self._warned = False
        self._on_change = on_change
        self._daemon = Daemon(instance=instance, socket_directory=socket_directory, server_user=server_user)
        self._status = Status(State.DISCONNECTED)
        """The status last passed to ``on_change``."""
        self._exclusive: AbstractContextManager[object] = nullcontext()
        """A context that is entered whenever the state machine may change."""
        self._core: Core | None = None
        self._disk: Disk | None = None
        self._node = 0
        self._claim: AbstractContextManager[object] | None = None
        self._connection: CallbackCpg | None = None
        self._task: asyncio.Task[None] | None = None
        """The task that is replacing or closing the connection, if any."""
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due = math.inf
        self._turn_due = False
        self._turn_ended_at = -math.inf
        self._context = Context()
        self._failure: BaseException | None = None
        self._pid, self._thread = os.getpid(), 0
        self._released = threading.Event()
        """Set once the replica has given up its connection and its place."""

    @property
    def status(self) -> Status:
        """The current Status. In a forked child it is CLOSED."""
        if self._is_inherited:
            return Status(State.CLOSED)
        return self._status if self._core is None else self._core.status

    @property
    def _is_inherited(self) -> bool:
        return os.getpid() != self._pid

    def _is_connected(self) -> bool:
        """Return whether the connection is open. In the loop's own thread, also bring the lease up to date with the ring.

        The caller may be blocking the loop, while the others have excluded this node and do not wait for its lease.
        """
        connection = self._connection
        if connection is None or self._core is None or not connection.is_alive():
            return False
        if threading.get_ident() == self._thread:
            try:
                events = connection.read_ahead()
            except CorosyncError:
                return False
            for event in events:
                if isinstance(event, ConfigurationChange):
                    self._core._leases.void_excluded(event)
            if events:
                self._wake()
        return True

    def _isolated(self, function: Callable[..., R], *arguments: object) -> R:
        """Call a function that runs the state machine or callbacks, which must not see the context variables of any caller."""
        return self._context.copy().run(function, *arguments)

    async def connect(self) -> None:
        """Join the group. Call this only once. Raises the same errors as the constructor of ``Replica``."""
        if self._claim is not None:
            raise BadHandle("the replica is already connected or closed")
        self._loop, self._schedule = asyncio.get_running_loop(), current_host.get().scheduler()
        self._pid, self._thread, self._context = os.getpid(), threading.get_ident(), _replica_context()
        self._claim = current_host.get().claim(self._group, self._daemon)
        try:
            await self._join()
        except BaseException:
            with self._claim:
                self._claim = None
                if self._core is not None and self._core._replay_error is not None:
                    self._core = None
                if self._core is None:
                    await self._close_disk()
            raise
        current_host.get().close_at_exit(self)

    def submit(self, command: bytes, timeout: float | None = TIMEOUT) -> asyncio.Future[bytes]:
        """Queue a command immediately, and return a future to await. Otherwise like ``Replica.submit``.

        After cancellation, the outcome is unknown.
        """
        return self._start(partial(self._open_core().submit, command), timeout)

    async def read(self, query: Callable[[M], R], *, local: bool = False, timeout: float | None = TIMEOUT) -> R:
        """``Replica.read`` for asyncio."""
        core = self._open_core()
        if not (local and core.has_state):
            await self._start(core.barrier, timeout)
            self._open_core()
        return query(self._machine)

    async def wait_ready(self, timeout: float | None = TIMEOUT) -> None:
        """``Replica.wait_ready`` for asyncio."""
        await self._start(self._open_core().barrier, timeout)

    def force_recovery(self) -> None:
        """``Replica.force_recovery`` for asyncio."""
        self._open_core().force_recovery()
        self._wake()

    async def make_strict(self, timeout: float | None = TIMEOUT) -> None:
        """``Replica.make_strict`` for asyncio."""
        await self.wait_ready(timeout)
        await self.submit(self._open_core()._strict_command(), timeout)

    async def backup(self, path: str | os.PathLike[str], timeout: float | None = TIMEOUT) -> None:
        """``Replica.backup`` for asyncio. A thread writes the file."""
        await asyncio.to_thread(await self.read(lambda _: self._prepare_backup(path), timeout=timeout))

    def _prepare_backup(self, path: str | os.PathLike[str]) -> Callable[[], None]:
        """Take a snapshot, and return the function that writes it."""
        if (record := self._isolated(self._open_core()._final_record)) is None:
            raise NotApplied("the replica has no state to back up")
        write = partial(write_backup, Path(path).absolute(), record, state_directory=self._directory)
        return partial(write, group=self._group, node=self._node, replicas=self._replicas)

    async def aclose(self) -> None:
        """``Replica.close`` for asyncio."""
        if not self._is_inherited and self._core is not None:
            self._isolated(self._stop, "the replica was closed")
            if self._task is not None:
                await asyncio.shield(self._task)

    def _close_for_exit(self) -> Callable[[float], bool]:
        """See ``process_exit.Closable``."""
        if self._is_inherited:
            return lambda deadline: True
        if self._loop.is_running() and self._loop is not asyncio._get_running_loop():
            self._loop.call_soon_threadsafe(self._isolated, self._stop, "the process is exiting")
        else:
            self._isolated(self._stop_without_loop)
        return self._wait_closed

    def _stop_without_loop(self) -> None:
        """Leave the group and store a snapshot. Nothing is called back, since callbacks and futures need the loop."""
        assert self._core is not None
        self._core._halt()
        self._status = self._core.status
        if (connection := self._detach()) is not None:
            connection.hang_up()
        if self._task is not None and not self._loop.is_closed():
            self._task.cancel()
            self._task = None
        self._released.set()
        if isinstance(self._disk, DiskThread):
            self._store_snapshot(self._disk.write_without_loop)

    def _wait_closed(self, deadline: float) -> bool:
        if not self._released.wait(max(deadline - time.monotonic(), 0)):
            return False
        disk = self._disk
        return not isinstance(disk, DiskThread) or disk.close(max(deadline - time.monotonic(), 0))

    async def __aenter__(self) -> Self:
        await self.connect()
        return self

    async def __aexit__(self, *unused: object) -> None:
        await self.aclose()

    def _open_core(self) -> Core:
        if self._is_inherited:
            raise InheritedConnection(f"process {self._pid} runs this replica")
        if self._core is None or self._core.status.state is State.CLOSED:
            reason = "the replica is not running" if self._failure is None else f"the replica stopped on {self._failure!r}"
            raise BadHandle(reason) from self._failure
        return self._core

    def _warn_without_directory(self) -> None:
        if self._directory is None and not self._warned:
            self._warned = True
            logger.warning(
                "this replica has no state_directory, so fencing tokens rely on the clock if the service loses its state"
            )

    def _start(
        self, queue: Callable[[Callable[[Outcome], object], float], Submission], timeout: float | None
    ) -> asyncio.Future[bytes]:
        future = _Confirmation(loop=self._loop)
        future.submission = queue(future.finish, deadline_for(timeout, self._loop.time()))
        self._wake()
        return future

    async def _join(self) -> None:
        connection = CallbackCpg(**self._daemon)
        try:
            await connection.connect()
            node = await connection.local_nodeid()
            if self._core is None:
                self._core, self._node = self._isolated(self._open, node), node
            elif node != self._node:
                raise InvalidParameter(f"the daemon's node id has changed from {self._node} to {node}")
            if self._core._managed is not None:
                connection.monitor = DaemonMonitor(self._core._leases, self._daemon)
                await connection.monitor.attempted.wait()
            await connection.join(self._group)
            while not self._core._may_take_part(self._loop.time()):
                first = await connection.next_event(self._core._interval)
                for event in [] if first is None else [first, *connection.pending_events()]:
                    self._core.handle(event, self._loop.time())
        except BaseException:
            await connection.aclose()
            raise
        self._connection = connection
        self._loop.add_reader(connection.fileno(), self._turn)
        self._wake()

    def _open(self, node: int) -> Core:
        host = current_host.get()
        make = partial(self._make_core, (node, current_system.get().getpid()), random_bytes=host.random_bytes, clock=host.time)
        if self._directory is None:
            return make()
        self._disk = host.open_disk(self._directory, self._group, node, self._replicas, self._turn)
        return make(storage=self._disk.storage, writer=self._disk)

    async def _close_disk(self) -> None:
        """If this is cancelled, as when the loop ends, the disk remains for the exit to wait for."""
        if (disk := self._disk) is None:
            return
        try:
            self._store_snapshot(disk)
        finally:
            await disk.aclose()
            self._disk = None

    def _store_snapshot(self, write: Writer) -> None:
        try:
            if self._core is not None and self._failure is None:
                self._core._record_last_results()
                if record := self._core._final_record():
                    write(record, _log_unsaved)
        except Exception as error:
            _log_unsaved(error)

    async def _reconnect(self, broken: CallbackCpg) -> None:
        reported = ""
        while True:
            try:
                await broken.aclose()
                await asyncio.sleep(RECONNECT_PAUSE)
                return await self._join()
            except Exception as error:
                if reported != (reported := str(error)):
                    logger.warning("cannot reconnect yet: %s", error, exc_info=not isinstance(error, (CorosyncError, OSError)))

    def _detach(self) -> CallbackCpg | None:
        connection, self._connection = self._connection, None
        if connection is not None:
            self._loop.remove_reader(connection.fileno())
        return connection

    def _wake(self) -> None:
        """Schedule the protocol to run after the tasks that are already ready, so that their commands share a batch."""
        if not self._turn_due:
            self._turn_due = True
            self._schedule(self._turn)

    def _turn(self) -> None:
        self._isolated(self._run_protocol)

    def _run_protocol(self) -> None:
        self._turn_due = False
        core = self._core
        if core is None or self._status.state is State.CLOSED or self._is_inherited:
            return
        try:
            with self._exclusive:
                self._catch_up(core)
        except BaseException as error:
            logger.exception("stopping this replica, since its state may be damaged")
            self._failure = error
            self._stop(f"the replica stopped on {error!r}")
            if isinstance(error, Exception):
                return
            raise
        due = min(core.deadline, self._loop.time() + _CONGESTION_PAUSE) if core.congested else core.deadline
        if due == -math.inf:
            self._wake()
        elif due < self._timer_due:  # uvloop's timer handles do not always report their deadline.
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._timer_due = self._loop.call_at(due, self._on_timer), due
        self._publish(core.status)

    def _on_timer(self) -> None:
        self._timer, self._timer_due = None, math.inf
        self._turn()

    def _catch_up(self, core: Core) -> None:
        """Handle all that has arrived, however rarely the loop gives the replica a turn.

        The event ring holds 1 MiB, and the daemon refills it only after a read. Waiting for that takes at most as long as the
        loop has spent on other things, so that a flood cannot starve the application.
        """
        now = self._loop.time()
        end = now + min(now - self._turn_ended_at, _LONGEST_CATCH_UP_SECONDS)
        while may_have_backlog(self._exchange(core)) and (left := end - self._loop.time()) > 0:
            connection = self._connection
            if connection is None or not current_host.get().wait_readable(connection.fileno(), min(left, _REFILL_SECONDS)):
                break
        self._turn_ended_at = self._loop.time()

    def _exchange(self, core: Core) -> list[Event]:
        """Handle the events of one read, and return them."""
        try:
            events = [] if self._connection is None else self._connection.pending_events()
        except CorosyncError as error:
            events = []
            self._lose_connection(core, error)
        now = self._loop.time()  # After reading, since a promise must not count from before its request was sent.
        for event in events:
            core.handle(event, now)
        core.advance_in_bulk(now, self._send, linger=True)
        return events

    def _send(self, messages: Collection[bytes]) -> int:
        assert self._connection is not None  # The core sends only while it is in the group.
        # Ignore a lost connection here: its descriptor becomes readable, so the loss is handled when events are next read.
        with suppress(LibraryError):
            return self._connection.send(messages)
        return len(messages)

    def _lose_connection(self, core: Core, error: CorosyncError) -> None:
        logger.warning("reconnecting: %s", error)
        core.disconnected()
        if (connection := self._detach()) is not None:
            self._task = self._loop.create_task(self._reconnect(connection))

    def _publish(self, status: Status) -> None:
        if status == self._status and status.differing_results == self._status.differing_results:
            return
        starting, self._status = self._status.epoch == 0 and status.state not in (State.LOST, State.DIVERGED), status
        level = logging.INFO if starting else _LEVELS.get(status.state, logging.INFO)
        leader = "" if status.leader is None else f"; node {status.leader} leads epoch {status.epoch}"
        logger.log(level, "replica of %r: %s%s", self._group.decode(errors="replace"), status.state.value, leader)
        if self._on_change is not None:
            try:
                self._on_change(status)
            except Exception:
                logger.exception("on_change raised an exception")

    def _stop(self, reason: str) -> None:
        if self._core is None or self._core.status.state is State.CLOSED:
            return
        self._core.close(reason)
        if self._timer is not None:
            self._timer.cancel()
        if self._task is not None:
            self._task.cancel()
        self._task = self._loop.create_task(self._release(self._task, self._detach()))
        self._task.add_done_callback(_log_failure)
        self._publish(self._core.status)

    async def _release(self, reconnecting: asyncio.Task[None] | None, connection: CallbackCpg | None) -> None:
        try:
            if reconnecting is not None:
                await asyncio.wait([reconnecting])
            if connection is not None:
                await connection.aclose()
        finally:
            # Save after leaving the group, so that the others need not wait, but before a new process can take this place.
            with ExitStack() as stack:
                stack.callback(self._released.set)
                stack.enter_context(self._claim or nullcontext())
                await self._close_disk()


class _Confirmation(asyncio.Future[bytes]):
    """A future that cancels its submission directly when it is cancelled, which avoids the cost of a callback."""

    submission: Submission

    def finish(self, outcome: Outcome) -> None:
        del self.submission  # Breaks a reference cycle.
        if isinstance(outcome, bytes):
            self.set_result(outcome)
        else:
            self.set_exception(outcome)

    def cancel(self, msg: Any = None) -> bool:
        if not self.done():
            self.submission.cancel()
        return super().cancel(msg)


def _replica_context() -> Context:
    """Return a copy of the current context, which has the application's settings, but is in no lock's block."""
    context = copy_context()
    context.run(forget_locks)
    context.run(decimal.setcontext, context.run(decimal.getcontext).copy())  # Other tasks can modify the original in place.
    return context


def _log_unsaved(error: Exception | None) -> None:
    if error is not None:
        logger.error("cannot store a snapshot on closing, so the next start will replay the log", exc_info=error)


def _log_failure(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (error := task.exception()):
        logger.error("the replica was not closed cleanly", exc_info=error)
