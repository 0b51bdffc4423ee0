"""An asyncio event loop on the kernel's virtual time, with one queue of callbacks for each simulated process.

All processes share the loop, so that a test can share queues and events with them. A callback belongs to the process in whose
context it runs, and pausing or killing that process holds back or drops its queue.

A process runs until it has nothing to do, which takes no virtual time and draws no random number, and only then does a replica
form its next batch. A history therefore does not depend on how many iterations asyncio needs for ``wait_for``, which differs
between Python versions. Only a process that stays busy for ``SLICE_ITERATIONS`` is preempted, so that time passes while it polls.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from collections import Counter, deque
from collections.abc import AsyncGenerator, Callable, Coroutine
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from contextvars import Context, ContextVar, copy_context
from functools import partial
from itertools import count
from random import Random
from typing import Any, Final, NoReturn, TypeVar
from zlib import crc32

from corosyncsim.applications import ordering, sandbox
from corosyncsim.applications.open_files import OpenFiles
from corosyncsim.applications.settings import Settings
from corosyncsim.applications.workers import Pools
from corosyncsim.kernel import Kernel

T = TypeVar("T")

SLICE_ITERATIONS: Final = 100
SHORTEST_PREEMPTION: Final = 0.001
LONGEST_PREEMPTION: Final = 0.1
"""Between these seconds, a preemption lasts 1 % of the time that the process has been busy, so that an endless loop ends soon."""
SHORTEST_TIMER: Final = 1e-6
"""Seconds. A shorter wait might not show in ``time.time()`` or ``datetime``."""
CLOCK_READS_LIMIT: Final = 1_000_000
"""The most times that a process may read a clock without waiting."""
TEST_PID: Final = 1999
"""The pid of the test itself. Those of its processes follow, and those of ``Cluster.program`` are lower."""

current: Final[ContextVar[Incarnation]] = ContextVar("current")


class Finished(Exception):
    """Stops the kernel between two actions, because the test has ended or failed."""


def _preemption(busy_seconds: float) -> float:
    return min(max(SHORTEST_PREEMPTION, busy_seconds / 100), LONGEST_PREEMPTION)


class Incarnation:
    """The tasks and callbacks of the test itself, or of one run of a process."""

    def __init__(self, loop: Loop, name: str, pid: int, host_name: str, enter: Callable[[], object] = lambda: None) -> None:
        """``enter`` sets further variables in each of its contexts."""
        self.loop, self.name, self.pid, self.host_name, self._enter = loop, name, pid, host_name, enter
        self.entropy = Random(f"entropy of {pid} in seed {loop.seed}")
        self.pools = Pools(self, f"workers of {pid} in seed {loop.seed}")
        self.hashed: Counter[str] = Counter()
        self.alive, self.paused = True, False
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self.ready: deque[asyncio.Handle] = deque()
        self.due: list[asyncio.Handle] = []
        """The timers that have expired. As in a real loop, they run after the readers."""
        self.descriptors: dict[int, Callable[[], bool]] = {}
        """Whether each open connection is readable."""
        self.readers: dict[int, asyncio.Handle] = {}
        self.signal_handlers: dict[int, object] = {}
        self.interruption: KeyboardInterrupt | None = None
        """What one of those handlers has raised, as opposed to the real Ctrl-C."""
        self.exit_functions: list[tuple[object, Callable[[], object]]] = []
        """Each function that ``atexit`` has been given, alone and with its arguments."""
        self.settings = Settings()
        self.resources = ExitStack()
        """What the operating system releases when the process ends."""
        self.on_exit: Callable[[int], None] = lambda returncode: None
        """Called when its last task and worker have ended, or when it exits abruptly."""
        self.cancel_main: Callable[[int], None] = lambda number: None
        """Cancels its main coroutine on behalf of a signal."""
        self._returncode: int | None = None
        """Set once it is shutting down."""
        self._deferred: list[asyncio.Handle] = []
        self._turn_due = False
        self._busy_since: float | None = None
        loop.incarnations.append(self)

    def enter(self) -> None:
        """Make the current context one of this process."""
        current.set(self)
        self._enter()

    def new_context(self) -> Context:
        context = Context()
        context.run(self.enter)
        return context

    def wake(self) -> None:
        if not self._turn_due and self.alive:
            self._turn_due = True
            self.loop.kernel.after(0.0, self._turn)

    def when_idle(self, callback: Callable[[], object]) -> None:
        self._deferred.append(asyncio.Handle(callback, (), self.loop, copy_context()))
        self.wake()

    def expire(self, timer: asyncio.TimerHandle) -> None:
        if not timer.cancelled():
            self.due.append(timer)
            self.wake()

    def end(self) -> None:
        """Stop for good. The tasks are kept, because collecting them would run their ``finally`` blocks."""
        self.alive = False
        self.resources.close()
        self.loop.open_files.close(self)
        for pool in self.pools.all():
            pool.release_idle_workers()
        for task in self.tasks:
            if task.done():
                self._check_outcome(task)
            else:
                task.cancel()  # It never runs again, but a queue or lock that it shares must stop counting it as a waiter.

    def discard(self) -> None:
        """Unwind the remaining coroutines, rather than leave them to the garbage collector in the middle of a later test."""
        for pool in self.pools.all():
            with suppress(sandbox.SimulationError):
                pool.discard()
        context = self.new_context()
        context.run(sandbox.discarding.set, self is not self.loop.test)
        while self.tasks:
            coroutine: Any = self.tasks.popitem()[0].get_coro()
            with suppress(BaseException):
                for _ in range(sandbox.UNWIND_ATTEMPTS):
                    context.run(coroutine.throw, sandbox.Discarded())
        self.loop.open_files.free_numbers(self)

    def task_ended(self, task: asyncio.Task[Any]) -> None:
        del self.tasks[task]
        self._check_outcome(task)
        self.exit_if_done()

    def _check_outcome(self, task: asyncio.Task[Any]) -> None:
        """Record the exception of a task that has ended. Cancelling it first would count as retrieving that."""
        retrieved = not task._log_traceback
        error = None if task.cancelled() else task._exception  # Unlike exception(), this does not count as retrieving it.
        if isinstance(error, Exception):
            if not retrieved:
                self.loop.failed_tasks.append((self.name, task))
        elif error is not None and not self._is_exit(error):  # Such as pytest's Failed, which no application expects.
            self.loop.fail(error, self.name)

    def shut_down(self, returncode: int, spared: asyncio.Task[Any] | None = None) -> None:
        """Cancel the tasks, as ``asyncio.run`` does at its end. The process exits when they have finished."""
        for task in self.tasks:
            if task is not spared and not task.done() and (self._returncode is None or not task.cancelling()):
                task.cancel()
        self._returncode = returncode or self._returncode or 0

    def exit_if_done(self) -> None:
        if not self.tasks and not any(pool.busy for pool in self.pools.all()):
            self.run_exit_functions()
            self.loop.open_files.flush(self)
            self.on_exit(self._returncode or 0)

    def run_exit_functions(self) -> None:
        while self.exit_functions:
            with suppress(SystemExit):
                self.exit_functions.pop()[1]()

    def end_turn(self) -> None:
        if self.loop.active is self is not self.loop.test:
            self.settings.swap()
            self.loop.active = self.loop.test

    def _is_exit(self, error: BaseException) -> bool:
        return isinstance(error, SystemExit) or error is self.interruption

    def _turn(self) -> None:
        loop = self.loop
        loop.active, loop.clock_reads = self, 0
        if self is not loop.test:
            self.settings.swap()
        sys.set_asyncgen_hooks(firstiter=None, finalizer=self._close_generator)
        try:
            busy = self._run_slice()
        except (SystemExit, KeyboardInterrupt) as error:
            if not self._is_exit(error):
                raise
            if self is loop.test or (isinstance(error, SystemExit) and error.code):
                loop.fail(error, self.name)
            self.shut_down(0 if isinstance(error, SystemExit) else -signal.SIGINT)
            busy = True
        finally:
            self.end_turn()
        if loop.finished:
            raise Finished
        if not busy:
            self._turn_due, self._busy_since = False, None
            return
        self._busy_since = self._busy_since or loop.time()
        loop.kernel.after(_preemption(loop.time() - self._busy_since), self._turn)

    def _run_slice(self) -> bool:
        """Return whether there is more to do."""
        ready = self.ready
        for left in reversed(range(SLICE_ITERATIONS)):
            ready.extend(handle for descriptor, handle in self.readers.items() if self.descriptors[descriptor]())
            ready.extend(self.due)
            self.due.clear()
            if not ready or not left:
                ready.extend(self._deferred)
                self._deferred.clear()
            if not ready:
                return False
            for _ in range(len(ready)):
                if self.paused or not self.alive or self.loop.finished:
                    return False
                if not (handle := ready.popleft()).cancelled():
                    handle._run()
        return True

    def _close_generator(self, generator: AsyncGenerator[Any, Any]) -> None:
        if self.alive:
            self.loop.call_soon(lambda: self.loop.create_task(generator.aclose()), context=self.new_context())


def _refusing(name: str, reason: str) -> Callable[..., NoReturn]:
    return lambda *unused, **options: sandbox.refuse(f"loop.{name}(): {reason}")


class Loop(asyncio.BaseEventLoop):
    """The kernel drives this loop. The base class contributes only its tasks and futures."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.seed, self.clock_reads = seed, 0
        self.set_debug(False)
        self.kernel = Kernel(0)
        """A placeholder, until the test creates its cluster."""
        self.finished = False
        self.failure: BaseException | None = None
        self.is_decided = False
        """Whether the test has its outcome, which the code that is unwound afterwards cannot change."""
        self.run_test: Callable[[], None] = lambda: None
        """Runs the kernel until the test has its outcome."""
        self.abrupt_exits = 0
        self.inherited_files: dict[int, object] = {}
        """The file of each descriptor that was open before the test."""
        self.open_files = OpenFiles()
        self.failed_tasks: list[tuple[str, asyncio.Task[Any]]] = []
        self.incarnations: list[Incarnation] = []
        self.test = self.active = Incarnation(self, "the test", TEST_PID, "test")
        self._task_numbers = count(1)
        self._timers: dict[float, list[tuple[Incarnation, asyncio.TimerHandle]]] = {}
        """Timers that expire together are one action, since the kernel takes too many at an instant for an endless loop."""
        self._last_expiry = self._spinning_since = self._postponed_to = -1.0
        self._expiries_at_instant = 0

    def fail(self, error: BaseException, who: str) -> None:
        """End the test with this exception, unless it has failed already."""
        if self.failure is None and not self.is_decided:
            error.add_note(f"raised in {who} at {self.time():.3f} s")
            self.finished, self.failure = True, error

    def owner(self, context: Context | None = None) -> Incarnation:
        """Return the process of a context. One that an application has created from scratch becomes the running process's."""
        if context is None:
            return current.get(self.active)
        if current not in context:
            context.run(self.owner().enter)
        return context[current]

    def time(self) -> float:
        return self.kernel.now

    def read_clock(self) -> float:
        """Return the time to an application, unless it is waiting for that in a busy loop, which would never end."""
        self.clock_reads += 1
        if self.clock_reads > CLOCK_READS_LIMIT:
            self.clock_reads = 0
            sandbox.refuse(f"the clock was read {CLOCK_READS_LIMIT} times in a row; virtual time passes only in a sleep or await")
        return self.kernel.now

    def next_hash(self, kind: str) -> int:
        """Return the hash for a new object. Each kind is counted apart, since Python versions differ in their internal tasks."""
        owner = self.owner()
        owner.hashed[kind] += 1
        return crc32(f"{self.seed} {owner.pid} {kind} {owner.hashed[kind]}".encode())

    def is_running(self) -> bool:
        return asyncio._get_running_loop() is self

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        context = copy_context() if context is None else context
        handle, owner = asyncio.Handle(callback, args, self, context), self.owner(context)
        if owner.alive:
            owner.ready.append(handle)
            owner.wake()
        return handle

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        if self != sandbox.this_thread.loop:
            self.fail(sandbox.SimulationError(sandbox.THREAD), "another thread")
            raise sandbox.SimulationError(sandbox.THREAD)
        return self.call_soon(callback, *args, context=context)

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        context = copy_context() if context is None else context
        timer = asyncio.TimerHandle(when, callback, args, self, context)
        if when < self.kernel.now + SHORTEST_TIMER:
            when = self._postponed(when)
        if when not in self._timers:
            self._timers[when] = []
            self.kernel.at(when, self._expire, when)
        self._timers[when].append((self.owner(context), timer))
        return timer

    def _postponed(self, when: float) -> float:
        """Return when an imminent timer expires. Timers that keep setting others for the same instant are preempted.

        A rate limiter does that while it waits for a rounding error, and relies on a real clock to move meanwhile.
        """
        now = self.kernel.now
        if when > now:
            return now + SHORTEST_TIMER
        if self._last_expiry != now or self._expiries_at_instant < SLICE_ITERATIONS:
            return when
        if self._postponed_to < now:
            self._spinning_since = now
        self._postponed_to = now + _preemption(now - self._spinning_since)
        return self._postponed_to

    def _expire(self, when: float) -> None:
        self._expiries_at_instant = self._expiries_at_instant + 1 if self._last_expiry == self.kernel.now else 1
        self._last_expiry = self.kernel.now
        for owner, timer in self._timers.pop(when):
            owner.expire(timer)

    def create_future(self) -> asyncio.Future[Any]:
        return ordering.Future(loop=self)

    def create_task(self, coro: Coroutine[Any, Any, T], **options: Any) -> asyncio.Task[T]:  # type: ignore[override]
        task: asyncio.Task[T]
        if self.get_task_factory() is None:
            options["name"] = options.get("name") or f"Task-{next(self._task_numbers)}"
            task = ordering.Task(coro, loop=self, **options)
        else:
            task = super().create_task(coro, **options)
        task._log_destroy_pending = False  # type: ignore[union-attr]
        context = options.get("context") or copy_context()
        owner = self.owner(context)
        owner.tasks[task] = None
        task.add_done_callback(owner.task_ended, context=context)
        return task

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Fail on an exception in a callback. Reports about futures are ignored, since the garbage collector times them."""
        if "future" not in context and "task" not in context:
            self.fail(context.get("exception") or sandbox.SimulationError(context["message"]), self.owner().name)

    def add_reader(self, fd: Any, callback: Callable[..., object], *args: Any) -> None:  # type: ignore[override]
        owner = self.owner()
        if fd not in owner.descriptors:
            sandbox.refuse(f"loop.add_reader(): {sandbox.SOCKET}")
        self.remove_reader(fd)
        owner.readers[fd] = asyncio.Handle(callback, args, self)
        owner.wake()

    def remove_reader(self, fd: Any) -> bool:
        if (handle := self.owner().readers.pop(fd, None)) is not None:
            handle.cancel()
        return handle is not None

    def remove_writer(self, fd: Any) -> bool:
        return False

    def add_signal_handler(self, sig: int, callback: Callable[..., object], *args: Any) -> None:  # type: ignore[override]
        context = copy_context()
        self.owner().signal_handlers[sig] = lambda *unused: self.call_soon(callback, *args, context=context)

    def remove_signal_handler(self, sig: int) -> bool:
        return self.owner().signal_handlers.pop(sig, None) is not None

    def run_in_executor(self, executor: Executor | None, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        return asyncio.wrap_future(self.owner().pools.of(executor).submit(partial(func, *args)), loop=self)

    def set_default_executor(self, executor: Any) -> None:
        if not isinstance(executor, ThreadPoolExecutor):
            raise TypeError("executor must be ThreadPoolExecutor instance")
        self.owner().pools.default_executor = executor


for _reason, _names in {
    sandbox.SUBPROCESS: "subprocess_exec subprocess_shell",
    sandbox.SOCKET: "add_writer getaddrinfo create_connection create_server create_datagram_endpoint create_unix_connection "
    "create_unix_server connect_read_pipe connect_write_pipe sock_accept sock_connect sock_recv sock_recv_into sock_recvfrom "
    "sock_sendall",
    "the event loop is shared by all simulated processes; return from the process's coroutine instead": "stop",
}.items():
    for _name in _names.split():
        setattr(Loop, _name, _refusing(_name, _reason))
