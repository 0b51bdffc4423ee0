"""A simulated cluster on which an application's processes run."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextlib import ExitStack
from functools import cache, partial
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, NoReturn, ParamSpec, TypeVar

from corosyncsim.applications import faults
from corosyncsim.applications.forming import form
from corosyncsim.applications.host import SimulatedHost
from corosyncsim.applications.logged import LoggedCluster
from corosyncsim.applications.loop import TEST_PID, Loop
from corosyncsim.applications.process import Placement, Process
from corosyncsim.applications.sandbox import SimulationError
from corosyncsim.cluster import PROBE_INTERVAL
from corosyncsim.plan.faults import Fault, Plan
from corosyncsim.services.population import Population

P = ParamSpec("P")
T = TypeVar("T")


class SimulatedCluster(LoggedCluster):
    """A running cluster. ``spawn``, ``wait_until`` and ``random_faults`` need a test that runs on virtual time."""

    processes: list[Process[Any]]
    """The processes that have been spawned, whether or not they are running."""

    def __init__(self, plan: Plan, loop: Loop) -> None:
        """Do not construct this directly; use the ``simulated_cluster`` fixture or ``simulate``."""
        super().__init__(plan, checks_packets=False)
        assert isinstance(self.programs, Population)
        self.processes, self._loop = [], loop
        self._services, self._pids = self.programs.services, count(TEST_PID + 1)
        self._fault_random = Random(f"faults of seed {plan.seed}")
        self._files = ExitStack()
        self._hosts: dict[int, SimulatedHost] = {}
        folder = cache(lambda: Path(self._files.enter_context(TemporaryDirectory(prefix="corosyncsim-"))))
        for node_id, node in self.nodes.items():
            root = partial(lambda name: folder() / name, str(node_id))
            self._hosts[node_id] = SimulatedHost(self.kernel, Random(f"host {node_id} of seed {plan.seed}"), root)
            node.on_host_down = partial(self._host_down, node_id)
        form(self)
        loop.kernel = self.kernel

    def spawn(self, node: int, main: Callable[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs) -> Process[T]:
        """Start ``main(*args, **kwargs)`` as a process, whose clients connect to this node's daemon."""
        if node not in self.nodes:
            raise ValueError(f"node: expected one of {list(self.nodes)}, got {node!r}")
        if not callable(main):
            raise TypeError(f"expected an async function and its arguments, as in spawn({node}, main, argument), got {main!r}")
        placement = Placement(self.nodes[node], self._hosts[node], self._services, self._loop, self._pids, self._note)
        process = Process(placement, getattr(main, "__name__", "process"), partial(main, *args, **kwargs))
        self.processes.append(process)
        return process

    async def wait_until(self, condition: Callable[[], object], timeout: float = 60.0) -> None:
        """Poll ``condition`` every 20 ms until it is true. Raises TimeoutError after ``timeout`` seconds."""
        if not timeout >= 0:
            raise ValueError(f"timeout: expected seconds, got {timeout!r}")
        end = self._loop.time() + timeout
        while not (reached := condition()):
            if self._loop.time() >= end:
                raise TimeoutError(f"the condition was still false after {timeout:g} s")
            await asyncio.sleep(PROBE_INTERVAL)
        if isinstance(reached, Awaitable):
            raise TypeError(f"condition: expected a function that returns true or false, got an awaitable: {reached!r}")

    async def random_faults(self, seconds: float, kinds: Collection[str] = faults.KINDS, *, at_once: int = 2) -> list[Fault]:
        """Inject faults for ``seconds``, on up to ``at_once`` nodes at a time, and restart the processes that they kill.

        All have ended on return. Each item of the result has the fields ``time``, ``kind``, ``duration`` and ``nodes``.
        """
        return await faults.strike(
            faults.Target(self, self._hosts, self.processes, self._loop, self._note), self._fault_random, seconds, kinds, at_once
        )

    def run(self, seconds: float) -> NoReturn:
        raise SimulationError("this test runs on virtual time; use `await asyncio.sleep(seconds)`")

    def run_until(self, reached: Callable[[], bool], seconds: float) -> NoReturn:
        raise SimulationError("this test runs on virtual time; use `await cluster.wait_until(condition)`")

    def _close(self) -> None:
        with self._files:
            for host in self._hosts.values():
                host.lose_power()

    def _host_down(self, node: int) -> None:
        for process in self.processes:
            if process.node == node:
                process._end("dies with its host")
        self._hosts[node].lose_power()

    def _note(self, who: str, what: str) -> None:
        if not self._loop.finished:
            super()._note(who, what)
