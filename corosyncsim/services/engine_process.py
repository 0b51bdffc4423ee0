"""One engine's process on virtual time, running the real engine and engine host.

Link frames are encoded, split and parsed as in the daemon. Scheduling is random: the process wakes some time after input arrives
and reads a few frames. It can be stalled, or killed between any two messages of a frame, or between notifying its clients and
notifying the executive.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Protocol

from corosyncd.engines.engine import Engine
from corosyncd.engines.host import EngineHost
from corosyncd.link.codec import TO_ENGINE, TO_EXECUTIVE
from corosyncd.link.frame_writer import FrameWriter
from corosyncd.link.frames import Frame, decode
from corosyncd.log.event import LogEvent
from corosyncsim.kernel import Kernel
from corosyncsim.services.connections import Connections, Peer


class Executive(Protocol):
    """The executive's end of an engine's link."""

    def hear(self, process: EngineProcess, chunk: bytes) -> None:
        """Receive a frame from the engine."""

    def clock(self) -> float:
        """Return the time on this node's clock."""

    def clock_ahead(self) -> float:
        """Return how far this node's clock is ahead of simulated time."""

    def replied(self, engine: str, silence: float) -> None:
        """Record a reply to a client, sent ``silence`` seconds after the executive's last frame was read."""

    def withheld(self) -> None:
        """Record that a reply is withheld until the executive shows that it is running."""

    def note(self, who: str, what: str) -> None:
        """Write a line to the trace."""


class EngineProcess:
    """A simulated engine process."""

    def __init__(
        self,
        kernel: Kernel,
        executive: Executive,
        engine: type[Engine],
        node_id: int,
        saved_state: bytes | None,
        serial: int,
        backlog: deque[Peer],
        delay: Callable[[], float],
        frames_at_once: int,
        on_death: Callable[[], None],
        *,
        serves_later: bool,
    ) -> None:
        """``serial`` must be unique within the node. ``delay`` returns a random scheduling delay."""
        self.name = engine.description.name
        self.alive = True
        self.ran_at = kernel.now
        """When the process last ran."""
        self.stalled_until = 0.0
        self.dies_after: int | None = None
        """If set, the process dies after handling this many more messages from the executive."""
        self.dies_between = False
        """Whether the process dies the next time it runs, between notifying its clients and notifying the executive."""
        self.writer = FrameWriter(TO_EXECUTIVE)
        self.connections = Connections(backlog, serial << 32, self.wake, self._replied, serves_later=serves_later)
        self._kernel = kernel
        self._executive = executive
        self._delay = delay
        self._frames_at_once = frames_at_once
        self._on_death = on_death
        self._inbox: deque[bytes] = deque()
        self._heard_at = kernel.now
        self._turn_due = False
        self._armed: float | None = None
        self.host = EngineHost(engine, node_id, saved_state, self.writer, self.connections, self._log)
        self.connections.host = self.host
        self.host.at(executive.clock())
        self.host.hello()
        self._finish()

    def hear(self, chunk: bytes) -> None:
        """Queue a frame from the executive."""
        self._inbox.append(chunk)
        self.wake()

    def wake(self) -> None:
        """Schedule the process to run after a random delay, unless it is already scheduled."""
        if self.alive and not self._turn_due:
            self._turn_due = True
            self._kernel.after(self._delay(), self._turn)

    def stall(self, until: float) -> None:
        """Suspend the process until the simulated time ``until``."""
        self.stalled_until = max(self.stalled_until, until)

    def resume(self) -> None:
        """End a stall."""
        self.stalled_until = self._kernel.now
        self._kernel.after(0.0, self._turn)

    def die(self, reason: str) -> None:
        """Kill the process, discarding its unread input and unsent output."""
        if self.alive:
            self.alive = False
            self._inbox.clear()
            self._executive.note(self.name, f"dies: {reason}")
            self.connections.die(reason)
            self._on_death()

    def _replied(self) -> None:
        self._executive.replied(self.name, self._kernel.now - self._heard_at)

    def _log(self, event: LogEvent) -> None:
        self._executive.note(self.name, f"{event.level}: {event.text}")

    def _turn(self) -> None:
        if not self.alive or self._kernel.now < self.stalled_until:
            return  # ``resume`` schedules the next turn.
        self._turn_due = False
        self.ran_at = self._kernel.now
        self.host.at(self._executive.clock())
        for _ in range(min(self._frames_at_once, len(self._inbox))):
            if not self._take(decode(self._inbox.popleft(), TO_ENGINE)):
                return
        more = self.connections.serve()
        if self.host._liveness._clients_wait:
            self._executive.withheld()
        due = self.host.next_timer()
        if due is not None and due - self._executive.clock_ahead() <= self._kernel.now:
            self.host.at(max(due, self._executive.clock()))
            self.host.handle_timer()
        self._finish()
        if self._inbox or more:
            self.wake()

    def _take(self, frame: Frame) -> bool:
        """Process a frame. Return False if the process died partway through it."""
        self._heard_at = self._kernel.now
        if self.dies_after is None or self.dies_after >= len(frame.messages):
            if self.dies_after is not None:
                self.dies_after -= len(frame.messages)
            self.host.receive(frame)
            return True
        self.host.receive(Frame(frame.ring_id, frame.messages[: self.dies_after]))
        self.die("killed in the middle of a frame")
        return False

    def _finish(self) -> None:
        """Flush output, clients first, so that the executive never learns of an event that the clients cannot see yet."""
        self.connections.flush()
        if self.dies_between:
            self.die("killed before it could tell the executive")
            return
        self.writer.seal()
        while (pieces := self.writer.head()) is not None:
            self.writer.pop()
            self._executive.hear(self, b"".join(pieces))
        due = self.host.next_timer()
        if due is not None:
            due -= self._executive.clock_ahead()
            if due != self._armed:
                self._armed = due
                self._kernel.at(due, self._timer, due)

    def _timer(self, armed: float) -> None:
        if armed == self._armed:
            self._armed = None
            if self.alive and not self._turn_due:
                self._turn_due = True
                self._turn()
