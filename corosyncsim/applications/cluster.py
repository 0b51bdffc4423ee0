"""A simulated cluster on which an application's processes run."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextlib import ExitStack
from functools import cache, partial
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, Final, ParamSpec, TypeVar

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.applications import faults
from corosyncsim.applications.host import SimulatedHost
from corosyncsim.applications.loop import Loop
from corosyncsim.applications.process import Placement, Process
from corosyncsim.applications.sandbox import SimulationError
from corosyncsim.cluster import PROBE_INTERVAL, Cluster
from corosyncsim.plan.faults import Fault, Plan
from corosyncsim.record.history import Failed, Installed
from corosyncsim.services.population import Population

P = ParamSpec("P")
T = TypeVar("T")

FIRST_PID: Final = 2000
"""Above the pids of ``Cluster.program``."""
LOG_LINES_LIMIT: Final = 100_000
"""The most lines of the processes that are kept. Earlier ones are dropped."""


class SimulatedCluster(Cluster):
    """A running cluster. ``spawn``, ``wait_until`` and ``random_faults`` need a test that runs on virtual time."""

    processes: list[Process[Any]]
    """The processes that have been spawned, whether or not they are running."""
    random: Random
    """Random numbers for the test, which derive from the seed."""

    def __init__(self, plan: Plan, *, checks_packets: bool) -> None:
        """Do not construct this directly; use the ``simulated_cluster`` fixture or ``simulate``."""
        super().__init__(plan, checks_packets=checks_packets)
        assert isinstance(self.programs, Population)
        self.processes, self.random = [], Random(f"test of seed {plan.seed}")
        self._services, self._pids = self.programs.services, count(FIRST_PID)
        self._fault_random = Random(f"faults of seed {plan.seed}")
        self._lines: deque[tuple[float, str, str]] = deque(maxlen=LOG_LINES_LIMIT)
        self._attached: Loop | None = None
        self._hosts: dict[int, SimulatedHost] = {}

    def spawn(self, node: int, main: Callable[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs) -> Process[T]:
        """Start ``main(*args, **kwargs)`` as a process, whose clients connect to this node's daemon."""
        if node not in self.nodes:
            raise ValueError(f"node: expected one of {list(self.nodes)}, got {node!r}")
        if not callable(main):
            raise TypeError(f"expected an async function and its arguments, as in spawn({node}, main, argument), got {main!r}")
        loop = self._loop
        placement = Placement(self.nodes[node], self._hosts[node], self._services, loop, self._pids, self._note)
        process = Process(placement, getattr(main, "__name__", "process"), partial(main, *args, **kwargs))
        self.processes.append(process)
        return process

    async def wait_until(self, condition: Callable[[], object], timeout: float = 60.0) -> None:
        """Poll ``condition`` every 20 ms until it is true. Raises TimeoutError after ``timeout`` seconds."""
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
            faults.Target(self, self.processes, self._loop, self._note), self._fault_random, seconds, kinds, at_once
        )

    def log(self) -> list[str]:
        """Return the faults, the memberships and the processes' log records so far, each with its virtual time."""
        history = self.recorder.history
        lines = [(time, f"node {daemon.node_id} daemon", "starts") for daemon, time in history.started.items()]
        for daemon, events in history.events.items():
            who = f"node {daemon.node_id} daemon"
            for event in events:
                if isinstance(event, Failed):
                    lines.append((event.time, who, event.how))
                elif isinstance(event, Installed) and event.kind is ConfigurationKind.REGULAR:
                    lines.append((event.time, who, f"members {sorted(event.members)}"))
        lines += [
            (note.time, f"node {note.who.partition('.')[0]} daemon", note.text)
            for note in history.notes
            if note.text.startswith(("pauses", "resumes"))
        ]
        return [f"{time:9.3f} {who}: {what}" for time, who, what in sorted([*self._lines, *lines], key=lambda line: line[0])]

    def partition(self, *sides: Collection[int]) -> None:
        super().partition(*sides)
        self._note("network", f"partition of {' and '.join(str(sorted(side)) for side in sides)}")

    def heal(self) -> None:
        if self._cuts:
            self._note("network", "partition ends")
        super().heal()

    def run(self, seconds: float) -> None:
        self._check_may_block("asyncio.sleep(seconds)")
        super().run(seconds)

    def run_until(self, reached: Callable[[], bool], seconds: float) -> bool:
        self._check_may_block("cluster.wait_until(condition)")
        return super().run_until(reached, seconds)

    def _check_may_block(self, alternative: str) -> None:
        if self._attached is not None:
            raise SimulationError(f"this test runs on virtual time; use `await {alternative}`")

    @property
    def _loop(self) -> Loop:
        if self._attached is None:
            raise SimulationError("this needs virtual time; mark the async test with @pytest.mark.simulation, or use simulate()")
        return self._attached

    def _attach(self, loop: Loop, cleanup: ExitStack) -> None:
        """Let the cluster's kernel drive the loop."""
        self._attached, loop.kernel = loop, self.kernel
        files = cleanup.enter_context(ExitStack())
        folder = cache(lambda: Path(files.enter_context(TemporaryDirectory(prefix="corosyncsim-"))))
        for node_id, node in self.nodes.items():
            root = partial(lambda name: folder() / name, str(node_id))
            host = self._hosts[node_id] = SimulatedHost(self.kernel, Random(f"host {node_id} of seed {self.plan.seed}"), root)
            node.on_host_down = partial(self._host_down, node_id)
            cleanup.callback(host.lose_power)

    def _host_down(self, node: int) -> None:
        for process in self.processes:
            if process.node == node:
                process._end("dies with its host")
        self._hosts[node].lose_power()

    def _note(self, who: str, what: str) -> None:
        if self._attached is None or not self._attached.finished:
            self._lines.append((self.kernel.now, who, what))
