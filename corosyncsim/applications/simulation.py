"""Runs one test with one seed, and explains its failure."""

from __future__ import annotations

import asyncio
import logging
import random
import sys
import traceback
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import copy_context
from functools import partial
from typing import Any, Final, NoReturn, TypeVar

from coroipc.system import System, current_system
from corosyncsim.applications import sandbox
from corosyncsim.applications.cluster import SimulatedCluster
from corosyncsim.applications.factory import MakeCluster
from corosyncsim.applications.loop import Finished, Loop, current
from corosyncsim.applications.process import refuse_blocking
from corosyncsim.network import Conditions
from corosyncsim.plan.faults import IDLE, Plan
from corosyncsim.plan.options import Options
from corosyncsim.run import violations_of
from corosyncsim.scenarios.scenario import CONSENSUS_FACTOR
from libcpg.replication.host import Host, current_host

T = TypeVar("T")

TIME_LIMIT: Final = 600.0
"""Default virtual seconds after which a test counts as stuck."""


def simulate(test: Callable[[MakeCluster], Coroutine[Any, Any, T]], *, seed: int = 1, time_limit: float = TIME_LIMIT) -> T:
    """Run an async function on virtual time and return its result. Its argument is the factory of ``simulated_cluster``.

    Raises the first exception of the test or of a process, with the seed and the log as a note. Raises SimulationError if the
    test is still running after ``time_limit`` virtual seconds.
    """
    replay = f"corosyncsim.simulate({getattr(test, '__name__', 'test')}, seed={seed}, time_limit={time_limit:g})"
    with Simulation(seed, virtual_time=True) as simulation:
        return simulation.run(partial(test, simulation), replay, time_limit)


class Simulation(ExitStack):
    """A ``MakeCluster``. Exiting it removes the hosts' files or, without ``virtual_time``, checks the ring's guarantees.

    Those checks would slow an application's test by a third, and say nothing about the application.
    """

    def __init__(self, seed: int, *, virtual_time: bool) -> None:
        super().__init__()
        self._seed = seed
        self._clusters: list[SimulatedCluster] = []
        self._loop = Loop() if virtual_time else None
        self.callback(self._check_properties if self._loop is None else self._loop.close)

    def __call__(
        self,
        nodes: int | Sequence[int] = 3,
        *,
        seed: int | None = None,
        token: float = 1.0,
        wait_for_all: bool = False,
        **conditions: Any,
    ) -> SimulatedCluster:
        if self._loop is not None and (self._clusters or self._loop.kernel.now or self._loop.kernel.pending):
            raise sandbox.SimulationError("a test on virtual time has one cluster, which it must create before it sets any timer")
        node_ids = tuple(range(1, nodes + 1)) if isinstance(nodes, int) else tuple(sorted(nodes))
        milliseconds = round(token * 1000)
        timeouts = {"token": milliseconds, "token_coefficient": 1, "join": 50, "merge": 200}
        timeouts["consensus"] = round(CONSENSUS_FACTOR * milliseconds)
        seed, options = self._seed if seed is None else seed, Options(wait_for_all=wait_for_all)
        plan = Plan(seed, node_ids, timeouts, Conditions(**conditions), IDLE, False, (), 0.0, options)
        cluster = SimulatedCluster(plan, checks_packets=self._loop is None)
        self._clusters.append(cluster)
        cluster.start()
        if not cluster.run_until(lambda: not cluster.still_apart(), 60.0):
            raise RuntimeError(f"the nodes did not form a ring: {'; '.join(cluster.still_apart())}")
        if self._loop is not None:
            cluster._attach(self._loop, self)
        return cluster

    def run(self, test: Callable[[], Coroutine[Any, Any, T]], replay: str, time_limit: float = TIME_LIMIT) -> T:
        """Run the test, and end its processes. ``replay`` tells the user how to repeat a failure."""
        loop = self._loop
        assert loop is not None
        if asyncio._get_running_loop() is not None:
            raise sandbox.SimulationError("a simulation cannot start inside a running event loop; start it from a plain function")

        async def main() -> T:
            current_system.set(System(loop.time, before_blocking=refuse_blocking, connect=_NoHost().claim))
            current_host.set(_NoHost())
            try:
                return await test()
            except BaseException as error:
                loop.fail(error, "the test")
                raise
            finally:
                loop.finished = True

        with self._environment(loop), sandbox.watching_threads() as loop.thread_started:
            context = copy_context()
            context.run(loop.test.enter)
            task = context.run(loop.create_task, main())
            try:
                _advance(loop, time_limit)
            except Exception as error:
                loop.fail(error, "the simulator")
            if not loop.finished:
                loop.fail(_stuck(task, time_limit), "the simulator")
            failure = _failure(loop)
        if failure is None:
            return task.result()
        failure.add_note("\n".join(["log in virtual time:", *(line for cluster in self._clusters for line in cluster.log())]))
        failure.add_note(f"seed {self._seed} failed; replay it with: {replay}")
        raise failure

    @contextmanager
    def _environment(self, loop: Loop) -> Iterator[None]:
        """Make the loop the running one, seed the ``random`` module, and capture the log."""
        sandbox.install()
        root, handler = logging.getLogger(), _Capture(self._clusters)
        level, disabled, state, hooks = root.level, root.manager.disable, random.getstate(), sys.get_asyncgen_hooks()
        root.addHandler(handler)
        root.setLevel(min(level, logging.INFO))
        random.seed(self._seed)
        asyncio._set_running_loop(loop)
        try:
            yield
        finally:
            loop.finished = True
            for incarnation in loop.incarnations:
                incarnation.end()
            logging.disable()
            for incarnation in loop.incarnations:
                incarnation.discard()
            logging.disable(disabled)
            asyncio._set_running_loop(None)
            sys.set_asyncgen_hooks(*hooks)
            random.setstate(state)
            root.setLevel(level)
            root.removeHandler(handler)

    def _check_properties(self) -> None:
        for cluster in self._clusters:
            violations = violations_of(cluster)
            assert not violations, "\n".join(map(str, violations))


class _Capture(logging.Handler):
    def __init__(self, clusters: list[SimulatedCluster]) -> None:
        super().__init__()
        self._clusters = clusters
        self.setFormatter(logging.Formatter("%(levelname)s %(message)s"))

    def emit(self, record: logging.LogRecord) -> None:
        if self._clusters and (incarnation := current.get(None)) is not None:
            self._clusters[0]._note(incarnation.name, self.format(record))


class _NoHost(Host):
    def claim(self, *unused: object, **options: object) -> NoReturn:
        sandbox.refuse("the test itself runs on no node; connect in a process, with cluster.spawn(node, function)")


def _advance(loop: Loop, time_limit: float) -> None:
    with suppress(Finished):
        loop.kernel.run_until(0.0)  # If the test creates its cluster now, that cluster's kernel takes over.
        loop.kernel.run_until(time_limit)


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
