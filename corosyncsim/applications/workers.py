"""The thread pools of a simulated process.

A worker is a real thread, so its function has a stack and thread-local data of its own, and can sleep while the cluster
continues. It never runs beside the simulator, though. The event loop hands it control at a time that the seed chooses, and waits
until the function returns or calls ``time.sleep``. Pausing or killing the process therefore stops its workers as well.
"""

from __future__ import annotations

import concurrent.futures
import sys
import threading
import time
import traceback
import weakref
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextvars import Context
from functools import partial
from random import Random
from typing import Any, Final, Protocol

from corosyncsim.applications import sandbox

DEFAULT_WORKERS: Final = 32
"""The size of the default executor. asyncio's depends on the number of CPUs, up to this."""
DELAY_EXPONENTS: Final = (-4.5, -2.0)
"""The range of the seconds until a function starts, and until its caller learns the result, as base-10 logarithms."""
BLOCKED_SECONDS: Final = 3.0
"""Real seconds without any use of the CPU, after which a worker counts as blocked."""

Job = tuple[Callable[[], object], concurrent.futures.Future[Any]]


class Owner(Protocol):
    """The simulated process that a worker belongs to."""

    @property
    def loop(self) -> Any: ...
    def new_context(self) -> Context: ...
    def exit_if_done(self) -> None: ...


class Worker:
    """A thread that runs only during ``step``."""

    def __init__(self, owner: Owner, initialize: Callable[[], object]) -> None:
        self._owner, self._initialize = owner, initialize
        self._function: Callable[[], object] | None = None
        self.result: object = None
        self.error: BaseException | None = None
        self._sleeps_for: float | None = None
        self._has_control = self._discarded = False
        self._go, self._stopped = threading.Lock(), threading.Lock()
        self._go.acquire()
        self._stopped.acquire()
        self._thread = threading.Thread(target=owner.new_context().run, args=(self._main,), name="worker", daemon=True)
        with sandbox.simulating(None):
            self._thread.start()

    def assign(self, function: Callable[[], object]) -> None:
        self._function, self.result, self.error = function, None, None

    def step(self) -> float | None:
        """Let the function run. Return the seconds for which it now sleeps, or None if it has ended. Raises SimulationError."""
        self._has_control, self._sleeps_for = True, None
        self._go.release()
        used = None
        while not self._stopped.acquire(timeout=BLOCKED_SECONDS / 3 if used is None else BLOCKED_SECONDS):
            used = self._check_progress(used)
        self._has_control = False
        return self._sleeps_for

    def sleep(self, seconds: float) -> None:
        """Return control to the event loop for this virtual time. The worker's own thread calls this."""
        self._sleeps_for = seconds
        self._stopped.release()
        self._go.acquire()
        if self._discarded:
            sandbox.discarding.set(self._owner is not self._owner.loop.test)
            raise sandbox.Discarded

    def discard(self) -> None:
        """Unwind the function if it is asleep, and end the thread. One that cannot be reached is left behind as a daemon."""
        self._discarded = True
        for _ in range(sandbox.UNWIND_ATTEMPTS):
            if self._has_control:
                return
            if self._sleeps_for is None:
                self._go.release()
                self._thread.join()
                return
            self.step()

    def _main(self) -> None:
        sandbox.this_thread.loop, sandbox.this_thread.worker = self._owner.loop, self
        while self._go.acquire() and not self._discarded:
            assert self._function is not None
            try:
                self._initialize()
                self._initialize = lambda: None
                self.result = self._function()
            except BaseException as error:
                self.error = error
            self._function = None
            self._stopped.release()

    def _check_progress(self, before: float | None) -> float:
        """Return the thread's CPU time. It may be waiting for a lock in C, which nothing will release while it has control."""
        assert self._thread.ident is not None
        with sandbox.simulating(None):
            used = time.clock_gettime(time.pthread_getcpuclockid(self._thread.ident))
        frame = sys._current_frames()[self._thread.ident]
        if used == before and not sandbox.is_called_from(sandbox.DEBUGGERS, frame):
            where = "".join(traceback.format_stack(frame, limit=5)).rstrip()
            sandbox.refuse(f"{sandbox.BLOCKING_WAIT}. A worker has waited for {BLOCKED_SECONDS:g} real seconds at:\n{where}")
        return used


class Pool:
    """Runs functions in the order of their submission, on up to ``size`` workers."""

    def __init__(self, owner: Owner, random: Random, size: int, initialize: Callable[[], object] = lambda: None) -> None:
        self._owner, self._random, self._size, self._initialize = owner, random, size, initialize
        self._jobs: deque[Job] = deque()
        self._workers: list[Worker] = []
        self._idle: list[Worker] = []
        self.busy = 0
        """The number of functions that have a worker, or are about to get one."""

    def submit(self, function: Callable[[], object]) -> concurrent.futures.Future[Any]:
        future: concurrent.futures.Future[Any] = concurrent.futures.Future()
        if self.busy < self._size:
            self.busy += 1
            self._after(self._delay(), self._start, function, future)
        else:
            self._jobs.append((function, future))
        return future

    def release_idle_workers(self) -> None:
        while self._idle:
            self._workers.remove(worker := self._idle.pop())
            worker.discard()

    def discard(self) -> None:
        self.release_idle_workers()
        while self._workers:
            self._workers.pop().discard()

    def _delay(self) -> float:
        return float(10 ** self._random.uniform(*DELAY_EXPONENTS))

    def _after(self, seconds: float, callback: Callable[..., None], *arguments: object) -> None:
        self._owner.loop.call_later(seconds, callback, *arguments, context=self._owner.new_context())

    def _start(self, function: Callable[[], object], future: concurrent.futures.Future[Any]) -> None:
        if not future.set_running_or_notify_cancel():
            return self._start_next()
        if not self._idle:
            self._idle.append(Worker(self._owner, self._initialize))
            self._workers += self._idle
        (worker := self._idle.pop()).assign(function)
        return self._continue(worker, future)

    def _continue(self, worker: Worker, future: concurrent.futures.Future[Any]) -> None:
        if (seconds := worker.step()) is None:
            self._after(self._delay(), self._finish, worker, future)
        else:
            self._after(seconds, self._continue, worker, future)

    def _finish(self, worker: Worker, future: concurrent.futures.Future[Any]) -> None:
        self._idle.append(worker)
        if worker.error is None:
            future.set_result(worker.result)
        else:
            future.set_exception(worker.error)
        worker.result = worker.error = None
        self._start_next()

    def _start_next(self) -> None:
        if self._jobs:
            self._after(self._delay(), self._start, *self._jobs.popleft())
        else:
            self.busy -= 1
            self._owner.exit_if_done()


class Pools:
    """The pools of one process. An executor that several processes share, as a global, stands for a separate pool in each."""

    def __init__(self, owner: Owner, seed: str) -> None:
        self._new_pool = partial(Pool, owner, Random(seed))
        self.default_executor: ThreadPoolExecutor | None = None
        self._default = self._new_pool(DEFAULT_WORKERS)
        self.unlimited = self._new_pool(sys.maxsize)
        """For callers that limit their threads themselves."""
        self._of_executors: dict[weakref.ref[ThreadPoolExecutor], Pool] = {}

    def all(self) -> list[Pool]:
        return [self._default, self.unlimited, *self._of_executors.values()]

    def of(self, executor: Executor | None) -> Pool:
        """Return the pool that stands for an executor. Raises SimulationError, and RuntimeError if it has been shut down."""
        if (executor := executor or self.default_executor) is None:
            return self._default
        if not isinstance(executor, ThreadPoolExecutor):
            sandbox.refuse(f"a {type(executor).__name__} cannot be simulated; use a ThreadPoolExecutor, or test on local_cluster")
        if executor._shutdown:
            raise RuntimeError("cannot schedule new futures after shutdown")
        if (key := weakref.ref(executor)) not in self._of_executors:
            self._drop_unused()
            self._of_executors[key] = self._new_pool(executor._max_workers, _initializer(executor))
        return self._of_executors[key]

    def _drop_unused(self) -> None:
        for key, pool in list(self._of_executors.items()):
            if not pool.busy and ((executor := key()) is None or executor._shutdown):
                self._of_executors.pop(key).discard()


def _initializer(executor: Any) -> Callable[[], object]:
    if sys.version_info >= (3, 14):
        return executor._create_worker_context().initialize
    return partial(executor._initializer or (lambda: None), *executor._initargs)
