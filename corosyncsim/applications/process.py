"""An application's process on a simulated node."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from typing import Any, Generic, NamedTuple, TypeVar

from coroipc.system import System, current_system
from corosyncsim.applications.channel import SimulatedClientTransport
from corosyncsim.applications.host import SimulatedHost
from corosyncsim.applications.loop import Incarnation, Loop
from corosyncsim.applications.sandbox import SimulationError, refuse
from corosyncsim.model.node import SimulatedNode
from corosyncsim.services.services import Services
from libcpg.replication.host import current_host

T = TypeVar("T")


def refuse_blocking(client: str) -> None:
    refuse(f"a blocking {client} cannot be simulated; use the asyncio class, such as AsyncCpg, or test on local_cluster")


class Placement(NamedTuple):
    """What a process runs on."""

    node: SimulatedNode
    host: SimulatedHost
    services: Services
    loop: Loop
    pids: Iterator[int]
    note: Callable[[str, str], None]
    """Logs who did what."""


class Process(Generic[T]):
    """A coroutine that runs on a node as if by ``asyncio.run``. An exception that it does not handle fails the test."""

    node: int
    """The id of its node."""
    pid: int
    """The pid that the cluster sees, and that ``os.getpid`` returns in the process. It changes with each restart."""

    def __init__(self, placement: Placement, name: str, main: Callable[[], Coroutine[Any, Any, T]]) -> None:
        """Do not construct this directly; use ``SimulatedCluster.spawn``."""
        self._placement, self.node, self._name, self._main = placement, placement.node.node_id, name, main
        self._start()

    def __repr__(self) -> str:
        return f"<Process {self._incarnation.name}>"

    @property
    def running(self) -> bool:
        """Whether the process exists, even if it is paused."""
        return self._incarnation.alive

    @property
    def paused(self) -> bool:
        """Whether the process exists, and is paused."""
        return self.running and self._incarnation.paused

    def kill(self) -> None:
        """End the process immediately, like SIGKILL. Its connections close, and none of its cleanup runs."""
        self._end("is killed")

    def terminate(self) -> None:
        """Call the SIGTERM handler that the process has added to the event loop, or else cancel its coroutine."""
        if self.running:
            self._note("is asked to terminate")
            self._incarnation.signal_handlers.get(signal.SIGTERM, self._task.cancel)()

    def pause(self) -> None:
        """Stop running the process, like SIGSTOP. Its connections stay open, and its clock continues."""
        if self.running and not self.paused:
            self._note("is paused")
            self._incarnation.paused = True

    def resume(self) -> None:
        """End a pause."""
        if self.paused:
            self._note("resumes")
            self._incarnation.paused = False
            self._incarnation.wake()

    def restart(self) -> None:
        """Kill the process if it is running, and call its function again. Raises SimulationError if the host is down."""
        self.kill()
        self._start()

    async def wait(self) -> T | None:
        """Wait for the process to end. Return its coroutine's result, or None if that was killed or cancelled."""
        task = self._task
        await self._ended.wait()
        return task.result() if task.done() and not task.cancelled() and task.exception() is None else None

    def _start(self) -> None:
        placement = self._placement
        if not placement.node.host_up:
            raise SimulationError(f"node {self.node} is down; call cluster.nodes[{self.node}].start() first")
        self.pid = pid = next(placement.pids)

        def connect(service: str, max_message_size: int) -> Coroutine[Any, Any, SimulatedClientTransport]:
            return SimulatedClientTransport(placement.services, incarnation, pid, service, max_message_size).connect(self.node)

        def enter() -> None:
            current_system.set(System(placement.loop.time, lambda: pid, refuse_blocking, connect))
            current_host.set(placement.host)

        incarnation = self._incarnation = Incarnation(placement.loop, f"node {self.node} {self._name}[{pid}]", pid, enter)
        incarnation.on_exit = partial(self._end, "exits")
        self._ended = asyncio.Event()
        self._task = incarnation.new_context().run(placement.loop.create_task, self._run(incarnation))
        self._note("starts")
        if placement.host.paused:
            self.pause()

    async def _run(self, incarnation: Incarnation) -> T:
        try:
            await asyncio.sleep(self._placement.services.start_delay())  # The seed decides which process is first.
            return await self._main()
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, Exception) or not self._task.cancelling():  # Unless the process itself was cancelled.
                incarnation.loop.fail(error, incarnation.name)
            raise
        finally:
            for task in incarnation.tasks:
                if task is not self._task:
                    task.cancel()

    def _end(self, how: str) -> None:
        if self.running:
            self._note(how)
            self._incarnation.end()
            self._ended.set()

    def _note(self, what: str) -> None:
        self._placement.note(self._incarnation.name, what)
