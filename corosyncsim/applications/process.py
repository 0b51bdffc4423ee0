"""An application's process on a simulated node."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Generic, NamedTuple, TypeVar

from coroipc.system import System, current_system
from corosyncsim.applications import signals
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
    """The pid that the cluster sees, which changes with each restart. ``os.getpid`` returns the real one instead."""
    returncode: int | None
    """The exit status, or the negative number of the signal that has ended the process. It is None while the process runs."""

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
        """End the process immediately, like SIGKILL. Its connections and files close, and none of its cleanup runs."""
        self._end("is killed")

    def terminate(self) -> None:
        """Call the process's handler of SIGTERM, or cancel its coroutine if it neither handles nor ignores that signal."""
        if self.running:
            self._note("is asked to terminate")
            handler = signals.handler_of(self._incarnation, signal.SIGTERM)
            if callable(handler):
                signals.handle_soon(self._incarnation, signal.SIGTERM)
            elif handler == signal.SIG_DFL:
                self._incarnation.exit_functions.clear()
                self._cancel_main(signal.SIGTERM)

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
        """Wait for the process to end. Return its coroutine's result, or None if that did not return."""
        task = self._task
        await self._ended.wait()
        return task.result() if task.done() and not task.cancelled() and task.exception() is None else None

    def _start(self) -> None:
        placement = self._placement
        if not placement.node.host_up:
            raise SimulationError(f"node {self.node} is down; call cluster.nodes[{self.node}].start() first")
        self.pid = pid = next(placement.pids)
        self.returncode, self._cancelled_by = None, 0

        def connect(service: str, max_message_size: int) -> Coroutine[Any, Any, SimulatedClientTransport]:
            return SimulatedClientTransport(placement.services, incarnation, pid, service, max_message_size).connect(self.node)

        def enter() -> None:
            current_system.set(System(placement.loop.time, lambda: pid, refuse_blocking, connect))
            current_host.set(placement.host)

        name = f"node {self.node} {self._name}[{pid}]"
        incarnation = self._incarnation = Incarnation(placement.loop, name, pid, f"node{self.node}", enter)
        incarnation.on_exit, incarnation.cancel_main = self._exited, self._cancel_main
        self._ended = asyncio.Event()
        self._task = incarnation.new_context().run(placement.loop.create_task, self._run(incarnation))
        self._note("starts")
        if placement.host.paused:
            self.pause()

    async def _run(self, incarnation: Incarnation) -> T:
        task = asyncio.current_task()
        assert task is not None
        try:
            await asyncio.sleep(self._placement.services.start_delay())  # The seed decides which process is first.
            return await self._main()
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, Exception) or not task.cancelling():  # Unless the process itself was cancelled.
                incarnation.loop.fail(error, incarnation.name)
            raise
        finally:
            incarnation.shut_down(0, spared=task)

    def _cancel_main(self, signal_number: int) -> None:
        self._cancelled_by = signal_number
        self._task.cancel()

    def _exited(self, returncode: int) -> None:
        if returncode:
            self._end(f"exits with status {returncode}" if returncode > 0 else f"ends with signal {-returncode}", returncode)
        else:
            self._end("exits", -self._cancelled_by if self._task.cancelled() else 0)

    def _end(self, how: str, returncode: int = -signal.SIGKILL) -> None:
        if self.running:
            self._note(how)
            self.returncode = int(returncode)
            self._incarnation.end()
            self._ended.set()

    def _note(self, what: str) -> None:
        self._placement.note(self._incarnation.name, what)
