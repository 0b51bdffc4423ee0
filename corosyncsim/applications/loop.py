"""An asyncio event loop on the kernel's virtual time, with one queue of callbacks for each simulated process.

All processes share the loop, so that a test can share queues and events with them. A callback belongs to the process in whose
context it runs, and pausing or killing that process holds back or drops its queue.

A process runs until it has nothing to do, which takes no virtual time and draws no random number, and only then does a replica
form its next batch. A history therefore does not depend on how many iterations asyncio needs for ``wait_for``, which differs
between Python versions. Only a process that stays busy for ``SLICE_ITERATIONS`` is preempted, so that time passes while it polls.
"""

from __future__ import annotations

import asyncio
import sys
import threading
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import ExitStack, suppress
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any, Final, NoReturn, TypeVar

from corosyncsim.applications import sandbox
from corosyncsim.kernel import Kernel

T = TypeVar("T")

SLICE_ITERATIONS: Final = 100
SHORTEST_PREEMPTION: Final = 0.001
LONGEST_PREEMPTION: Final = 0.1
"""Between these seconds, a preemption lasts 1 % of the time that the process has been busy, so that an endless loop ends soon."""
UNWIND_ATTEMPTS: Final = 100
"""The most times that a coroutine may await again while it is being discarded."""

current: Final[ContextVar[Incarnation]] = ContextVar("current")


class Finished(Exception):
    """Stops the kernel between two actions, because the test has ended or failed."""


class Incarnation:
    """The tasks and callbacks of the test itself, or of one run of a process."""

    def __init__(self, loop: Loop, name: str, enter: Callable[[], object] = lambda: None) -> None:
        """``enter`` sets further variables in each of its contexts."""
        self.loop, self.name, self._enter = loop, name, enter
        self.alive, self.paused = True, False
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self.ready: deque[asyncio.Handle] = deque()
        self.due: list[asyncio.Handle] = []
        """The timers that have expired. As in a real loop, they run after the readers."""
        self.descriptors: dict[int, Callable[[], bool]] = {}
        """Whether each open connection is readable."""
        self.readers: dict[int, asyncio.Handle] = {}
        self.signal_handlers: dict[int, Callable[[], object]] = {}
        self.resources = ExitStack()
        """What the operating system releases when the process ends."""
        self.on_exit: Callable[[], None] = lambda: None
        """Called when its last task has ended, or on ``sys.exit``."""
        self._deferred: list[asyncio.Handle] = []
        self._turn_due = False
        self._busy_since: float | None = None
        loop.incarnations.append(self)

    def enter(self) -> None:
        """Make the current context one of this process."""
        current.set(self)
        sandbox.on_refusal.set(partial(self.loop.fail, who=self.name))
        self._enter()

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
        for task in self.tasks:
            task.cancel()  # It never runs again, but a queue or lock that it shares must stop counting it as a waiter.

    def discard(self) -> None:
        """Unwind the remaining coroutines, rather than leave them to the garbage collector in the middle of a later test."""
        context = Context()
        context.run(self.enter)
        context.run(sandbox.discarding.set, self is not self.loop.test)
        while self.tasks:
            coroutine: Any = self.tasks.popitem()[0].get_coro()
            with suppress(BaseException):
                for _ in range(UNWIND_ATTEMPTS):
                    context.run(coroutine.throw, sandbox.Discarded())

    def task_ended(self, task: asyncio.Task[Any]) -> None:
        del self.tasks[task]
        retrieved = not task._log_traceback
        error = None if task.cancelled() else task._exception  # Unlike exception(), this does not count as retrieving it.
        if isinstance(error, Exception):
            if not retrieved:
                self.loop.failed_tasks.append((self.name, task))
        elif error is not None:  # Such as pytest's Failed, which no application expects.
            self.loop.fail(error, self.name)
        if not self.tasks:
            self.on_exit()

    def _turn(self) -> None:
        loop = self.loop
        loop.active = self
        sys.set_asyncgen_hooks(firstiter=None, finalizer=self._close_generator)
        try:
            busy = self._run_slice()
        except SystemExit as exiting:
            busy = False
            if exiting.code or self is loop.test:
                loop.fail(exiting, self.name)
            self.on_exit()
        loop.active = loop.test
        if loop.thread_started():
            loop.fail(sandbox.SimulationError(sandbox.THREAD), self.name)
        if loop.finished:
            raise Finished
        if not busy:
            self._turn_due, self._busy_since = False, None
            return
        self._busy_since = self._busy_since or loop.time()
        loop.kernel.after(min(max(SHORTEST_PREEMPTION, (loop.time() - self._busy_since) / 100), LONGEST_PREEMPTION), self._turn)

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
            context = Context()
            context.run(self.enter)
            self.loop.call_soon(lambda: self.loop.create_task(generator.aclose()), context=context)


def _refusing(reason: str) -> Any:
    def method(*unused: object, **options: object) -> NoReturn:
        sandbox.refuse(reason)

    return method


class Loop(asyncio.BaseEventLoop):
    """The kernel drives this loop. The base class contributes only its tasks and futures."""

    def __init__(self) -> None:
        super().__init__()
        self.set_debug(False)
        self.kernel = Kernel(0)
        """A placeholder, until the test creates its cluster."""
        self.finished = False
        self.failure: BaseException | None = None
        self.failed_tasks: list[tuple[str, asyncio.Task[Any]]] = []
        self.incarnations: list[Incarnation] = []
        self.test = self.active = Incarnation(self, "the test")
        self.thread_started: Callable[[], bool] = lambda: False
        self._thread = threading.get_ident()

    def fail(self, error: BaseException, who: str) -> None:
        """End the test with this exception, unless it has failed already."""
        if self.failure is None:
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
        if threading.get_ident() != self._thread:
            self.fail(sandbox.SimulationError(sandbox.THREAD), "another thread")
            raise sandbox.SimulationError(sandbox.THREAD)
        return self.call_soon(callback, *args, context=context)

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        context = copy_context() if context is None else context
        timer = asyncio.TimerHandle(when, callback, args, self, context)
        self.kernel.at(when, self.owner(context).expire, timer)
        return timer

    def create_task(self, coro: Coroutine[Any, Any, T], **options: Any) -> asyncio.Task[T]:  # type: ignore[override]
        task = super().create_task(coro, **options)
        task._log_destroy_pending = False  # type: ignore[attr-defined]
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
            sandbox.refuse(sandbox.SOCKET)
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
        self.owner().signal_handlers[sig] = partial(self.call_soon, callback, *args, context=copy_context())

    def remove_signal_handler(self, sig: int) -> bool:
        return self.owner().signal_handlers.pop(sig, None) is not None

    run_in_executor = _refusing(sandbox.THREAD)
    subprocess_exec = subprocess_shell = _refusing(sandbox.SUBPROCESS)
    add_writer = getaddrinfo = create_connection = create_server = create_datagram_endpoint = _refusing(sandbox.SOCKET)
    create_unix_connection = create_unix_server = connect_read_pipe = connect_write_pipe = _refusing(sandbox.SOCKET)
    sock_accept = sock_connect = sock_recv = sock_recv_into = sock_recvfrom = sock_sendall = _refusing(sandbox.SOCKET)
    stop = _refusing("the event loop is shared by all simulated processes; return from the process's coroutine instead")
