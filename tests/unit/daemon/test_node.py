"""The executive's driver: its timer, the order of a visit, and how the node handles a failed step."""

from __future__ import annotations

import asyncio
import gc
import math
import socket
import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.daemon.runtime.node import EXIT_FAILED, NodeRuntime
from corosyncd.executive.actions import StartRing
from corosyncd.executive.driver import FEW_FRAMES, Driver
from corosyncd.log.api import make_logger
from corosyncd.totem.events import Deliver, Multicast, Unicast
from corosyncd.totem.ring import Ring

pytestmark = pytest.mark.pure


class FailingExecutive:
    """Does nothing until its timer comes, and then something that it should not."""

    def __init__(self) -> None:
        self.engines: dict[str, Any] = {}
        self.due = time.monotonic()
        self.failures = 0

    def start(self, now: float) -> None:
        pass

    def ring_advanced(self, now: float) -> None:
        pass

    def actions(self) -> list[Any]:
        return []

    def next_timer(self) -> float:
        return self.due

    def handle_timer(self, now: float) -> None:
        self.failures += 1
        raise RuntimeError("the executive has lost a step")


def parts_of(executive: FailingExecutive, quiet: socket.socket, now: float) -> SimpleNamespace:
    silent = SimpleNamespace(
        counters=SimpleNamespace(foreign_source=0, send_unreachable=0),
        node_ids={1},
        port=5405,
        group="",
        fileno=quiet.fileno,
        errors_fileno=quiet.fileno,
        start=lambda *_: None,
        watch=lambda *_: None,
        flush=lambda: None,
        send=lambda *_: None,
        next_timer=math.inf,
        notices=list,
    )
    return SimpleNamespace(
        ring=Ring(1, derive({}, 1), 0, now),
        executive=executive,
        transport=silent,
        ring_store=silent,
        votes_store=None,
        key_change=None,
        reload=SimpleNamespace(node_list=None),
        links=silent,
    )


class SteppedLoop:
    """Runs callbacks in virtual time."""

    def __init__(self) -> None:
        self.now = 0.0
        self.timers: list[tuple[float, Callable[[], None]]] = []

    def time(self) -> float:
        return self.now

    def add_reader(self, *_: object) -> None:
        pass

    def call_at(self, when: float, callback: Callable[[], None]) -> SimpleNamespace:
        self.timers.append((when, callback))
        return SimpleNamespace(cancel=lambda: self.timers.remove((when, callback)))

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.call_at(self.now, callback)

    def step(self) -> None:
        self.timers.sort(key=lambda timer: timer[0])
        self.now, callback = self.timers.pop(0)
        callback()


def test_an_idle_node_has_one_timer_which_is_never_taken_for_a_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    loop, executive, pauses = SteppedLoop(), FailingExecutive(), []
    executive.due = math.inf
    with socket.socket(type=socket.SOCK_DGRAM) as quiet:
        parts = parts_of(executive, quiet, loop.now)
        monkeypatch.setattr(Ring, "start", lambda *_: None)  # The ring then has no timers.
        parts.delays = SimpleNamespace(paused=pauses.append)
        runtime = NodeRuntime(loop, parts)  # type: ignore[arg-type]
        runtime.start()
        runtime._run_action(StartRing())
        for _ in range(10):
            loop.step()
            assert len(loop.timers) == 1
    assert loop.now > 1.0
    assert pauses == []


def test_a_step_that_fails_ends_the_node_with_the_reason_in_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.new_event_loop()
    ending: list[object] = []
    monkeypatch.setattr("os._exit", lambda status: (ending.append(status), loop.stop()))
    quiet, other_end = socket.socketpair()
    executive, lines = FailingExecutive(), []
    parts = parts_of(executive, quiet, loop.time())
    parts.log = make_logger(lambda event: lines.append(event[:3]))
    parts.log_crash = lambda error: ending.append(str(error))
    loop.call_later(2, loop.stop)
    loop.call_soon(loop.call_exception_handler, {"message": "a task was destroyed"})
    try:
        NodeRuntime(loop, parts).run()  # type: ignore[arg-type]
    finally:
        gc.unfreeze()
        gc.enable()
        loop.close()
        quiet.close()
        other_end.close()
    assert executive.failures == 1
    assert lines == [("MAIN", "error", "a task was destroyed")]
    assert ending == ["the executive has lost a step", EXIT_FAILED]


@pytest.mark.parametrize(
    ("frames", "in_sync", "order"),
    [
        (FEW_FRAMES, False, ["message", "frames"]),
        (FEW_FRAMES + 1, False, ["frames", "message"]),
        (FEW_FRAMES, True, ["frames", "message"]),
    ],
)
def test_own_programs_come_before_a_few_frames_but_never_during_a_synchronisation(
    frames: int, in_sync: bool, order: list[str]
) -> None:
    """The message of a visit waits in the ring until it is asked for deliveries, or for more outputs."""
    seen: list[str] = []
    visit: list[Any] = [Multicast([b"frame"] * frames), Unicast(2, b"token")]
    waiting: list[Any] = [Deliver([])]

    def outputs() -> list[Any]:
        taken = visit[:] or waiting[:]
        (visit or waiting).clear()
        return taken

    def deliveries() -> list[Any]:
        taken = waiting[:]
        waiting.clear()
        return taken

    io: Any = SimpleNamespace(run_actions=lambda now: None, send=lambda *_: seen.append("frames"))
    executive: Any = SimpleNamespace(sends_first=in_sync, deliver=lambda *_: seen.append("message"))
    ring: Any = SimpleNamespace(outputs=outputs, deliveries=deliveries)
    assert Driver(ring, executive, io)._drain_ring(0.0)
    assert seen == order
