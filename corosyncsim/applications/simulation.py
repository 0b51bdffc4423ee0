"""The harness of an async test: it runs one seed on virtual time, and explains a failure."""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import sys
import threading
import traceback
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from contextvars import copy_context
from functools import partial
from typing import Any, Final, NoReturn, TypeVar

from coroipc.system import System, current_system
from corosyncsim.applications import sandbox
from corosyncsim.applications.anyio_support import adapted_anyio
from corosyncsim.applications.clocks import fixed_time_zone, virtual_clocks
from corosyncsim.applications.cluster import SimulatedCluster
from corosyncsim.applications.factory import MakeCluster
from corosyncsim.applications.forming import plan_for
from corosyncsim.applications.identity import seeded
from corosyncsim.applications.loop import Finished, Loop, current
from corosyncsim.applications.ordering import seeded_hashes
from corosyncsim.applications.process import refuse_blocking
from corosyncsim.applications.replay import divergence
from corosyncsim.applications.system_calls import simulated_calls
from libcpg.replication.host import ReplicaEnvironment, current_host

T = TypeVar("T")

TIME_LIMIT: Final = 600.0
"""Default virtual seconds after which a test counts as stuck."""
COLLECTION_INTERVAL: Final = 1.0
"""Virtual seconds between garbage collections."""
_running: Final = threading.Lock()


def simulate(test: Callable[[MakeCluster], Coroutine[Any, Any, T]], *, seed: int = 1, time_limit: float = TIME_LIMIT) -> T:
    """Run an async function on virtual time and return its result. Its argument is the factory of ``simulated_cluster``.

    Raises the first exception of the test or of a process, with the seed and the log as a note. Raises SimulationError if the
    test is still running after ``time_limit`` virtual seconds. A test that fails is run a second time, and a further note
    reports any difference.
    """
    replay = f"corosyncsim.simulate({getattr(test, '__name__', 'test')}, seed={seed}, time_limit={time_limit:g})"

    def run(simulation: Simulation) -> T:
        with closing(simulation), fixed_time_zone():
            return simulation.run(partial(test, simulation.make_cluster), replay, time_limit)

    first = Simulation(seed)
    try:
        return run(first)
    except BaseException as error:
        if not first.is_worth_repeating:
            raise
        failure = error
    notes = list(failure.__notes__)  # The second run may raise the same object.
    second = Simulation(seed)
    try:
        run(second)
    except BaseException:
        if not second.is_worth_repeating:
            raise
    failure.__notes__ = [*notes, *filter(None, [divergence(seed, first.history, second.history)])]
    raise failure


class Simulation:
    """One run of one seed.

    It does not check the ring's guarantees. That would slow the test by a third, and say nothing about the application.
    """

    def __init__(self, seed: int) -> None:
        self._seed, self._loop = seed, Loop(seed)
        self._cluster: SimulatedCluster | None = None
        self._failure: BaseException | None = None
        self._outcome = "the test did not start"

    @property
    def history(self) -> list[str]:
        """The log and the outcome, which two runs of a seed have in common."""
        return [*self._log(), self._outcome, f"the run took {self._loop.kernel.actions} steps, until {self._loop.time()!r} s"]

    @property
    def now(self) -> float:
        """The virtual time."""
        return self._loop.time()

    @property
    def is_worth_repeating(self) -> bool:
        """Whether the run has failed, other than by Ctrl-C, or by a skip or timeout of pytest."""
        failure = self._failure
        if type(failure).__name__ == "Failed":  # It is from pytest.fail(), which pytest-timeout also calls.
            return not str(failure).startswith("Timeout")
        return isinstance(failure, Exception | BaseExceptionGroup | asyncio.CancelledError | SystemExit)

    def make_cluster(self, *arguments: Any, **options: Any) -> SimulatedCluster:
        """See ``MakeCluster``."""
        if self._cluster is not None or self._loop.kernel.now or self._loop.kernel.pending:
            raise sandbox.SimulationError("a test on virtual time has one cluster, which it must create before it sets any timer")
        self._cluster = SimulatedCluster(plan_for(self._seed, *arguments, **options), self._loop)
        return self._cluster

    def run(self, test: Callable[[], Coroutine[Any, Any, T]], replay: str, time_limit: float = TIME_LIMIT) -> T:
        """Run the test, and end its processes. ``replay`` tells the user how to repeat a failure."""
        if not time_limit > 0:
            raise ValueError(f"time_limit: expected virtual seconds above 0, got {time_limit!r}")
        loop = self._loop

        async def main() -> T:
            current_system.set(System(loop.time, before_blocking=refuse_blocking, connect=_NoHost().claim))
            current_host.set(_NoHost())
            try:
                result = await test()
                loop.test.run_exit_functions()
                return result
            except BaseException as error:
                loop.fail(error, "the test")
                raise
            finally:
                loop.finished = True

        def run_test() -> None:
            try:
                outside.copy().run(_advance, loop, time_limit)
            except BaseException as error:
                loop.fail(error, "the simulator")
            if not loop.finished:
                loop.fail(_stuck(task, time_limit), "the simulator")
            loop.is_decided = True

        with self._environment():
            outside, context = copy_context(), copy_context()
            context.run(loop.test.enter)
            task = context.run(loop.create_task, main())
            loop.run_test = run_test
            run_test()
            failure = self._failure = _failure(loop)
        if failure is None:
            self._outcome = "the test passed"
            return task.result()
        self._outcome = f"the test failed with {failure!r}"
        failure.add_note("\n".join(["log in virtual time:", *self._log()]))
        if not os.environ.get("PYTHONHASHSEED", "").isdecimal():
            failure.add_note("PYTHONHASHSEED is not set, so each process has its own order for a set of strings")
        failure.add_note(f"seed {self._seed} failed; replay it with: {replay}")
        raise failure

    def close(self) -> None:
        """Remove the hosts' files."""
        if self._cluster is not None:
            self._cluster._close()
        self._loop.close()

    def _log(self) -> list[str]:
        return [] if self._cluster is None else self._cluster.log()

    def _note(self, who: str, what: str) -> None:
        if self._cluster is not None:
            self._cluster._note(who, what)

    @contextmanager
    def _environment(self) -> Iterator[None]:
        """Replace all that differs between runs, and restore it afterwards."""
        if asyncio._get_running_loop() is not None:
            raise sandbox.SimulationError("a simulation cannot start inside a running event loop; start it from a plain function")
        if not _running.acquire(blocking=False):
            raise sandbox.SimulationError("another thread is running a simulation; run seeds in parallel as separate processes")
        with ExitStack() as stack:
            stack.callback(_running.release)
            for part in (
                _manual_collection(),
                _captured_log(self._note),
                adapted_anyio(self._loop),
                virtual_clocks(),
                seeded(self._seed),
                seeded_hashes(),
                simulated_calls(self._loop),
                sandbox.refusals(),
                sandbox.simulating(self._loop),
                _running_loop(self._loop),
            ):
                stack.enter_context(part)
            yield


@contextmanager
def _running_loop(loop: Loop) -> Iterator[None]:
    disabled, hooks = logging.root.manager.disable, sys.get_asyncgen_hooks()
    asyncio._set_running_loop(loop)
    try:
        yield
    finally:
        loop.finished = True
        try:
            for incarnation in loop.incarnations:
                loop.open_files.flush(incarnation)  # The test may go on to read what a running process has written.
                incarnation.end()
            logging.disable()
            for incarnation in loop.incarnations:
                incarnation.discard()
        finally:
            logging.disable(disabled)
            asyncio._set_running_loop(None)
            sys.set_asyncgen_hooks(*hooks)


@contextmanager
def _manual_collection() -> Iterator[None]:
    """Leave garbage collection to ``_advance``. Python's own timing depends on what ran before, and finalizers can act."""
    was_enabled = gc.isenabled()
    gc.collect(0)
    gc.disable()
    try:
        yield
    finally:
        (gc.enable if was_enabled else gc.disable)()


@contextmanager
def _captured_log(note: Callable[[str, str], None]) -> Iterator[None]:
    root, handler, level = logging.root, _Capture(note), logging.root.level
    root.addHandler(handler)
    root.setLevel(min(level, logging.INFO))
    try:
        yield
    finally:
        root.setLevel(level)
        root.removeHandler(handler)


class _Capture(logging.Handler):
    def __init__(self, note: Callable[[str, str], None]) -> None:
        super().__init__()
        self._note = note
        self.setFormatter(logging.Formatter("%(levelname)s %(message)s"))

    def emit(self, record: logging.LogRecord) -> None:
        if (incarnation := current.get(None)) is not None:
            self._note(incarnation.name, self.format(record))


class _NoHost(ReplicaEnvironment):
    def claim(self, *unused: object, **options: object) -> NoReturn:
        sandbox.refuse("the test itself runs on no node; connect in a process, with cluster.spawn(node, function)")


def _advance(loop: Loop, time_limit: float) -> None:
    with suppress(Finished):
        loop.kernel.run_until(0.0)  # If the test creates its cluster now, that cluster's kernel takes over.
        while loop.kernel.pending and loop.time() < time_limit:
            loop.kernel.run_until(min(max(loop.time() + COLLECTION_INTERVAL, loop.kernel.next_time), time_limit))
            gc.collect(0)


def _stuck(task: asyncio.Task[Any], time_limit: float) -> sandbox.SimulationError:
    frames, coroutine = [], getattr(task.get_coro(), "cr_await", None)
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        frames.append((frame, frame.f_lineno))
        coroutine = getattr(coroutine, "cr_await", None)
    return sandbox.SimulationError(
        f"the test is still running after {time_limit:g} virtual seconds; raise time_limit unless it is stuck. It waits at:\n"
        + "".join(traceback.StackSummary.extract(frames).format()).rstrip()
    )


def _failure(loop: Loop) -> BaseException | None:
    """Return why the test has failed, if it has. A task's exception counts if nothing has retrieved it by now."""
    failure = loop.failure
    for name, task in loop.failed_tasks:
        if task._log_traceback and (error := task.exception()) is not None:
            if failure is None:
                failure = error
                failure.add_note(f"raised in a task of {name}, which nothing awaited")
            else:
                failure.add_note(f"a task of {name} had failed:\n{''.join(traceback.format_exception(error)).rstrip()}")
    return failure
