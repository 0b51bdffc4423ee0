"""The executive's driver: how the node handles a failed step."""

from __future__ import annotations

import asyncio
import gc
import math
import socket
import time
from types import SimpleNamespace
from typing import Any

import pytest

from corosyncd.daemon.runtime.node import EXIT_FAILED, NodeRuntime
from corosyncd.executive.driver import FEW_FRAMES, Driver
from corosyncd.log.api import make_logger
from corosyncd.totem.config import derive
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


def test_a_step_that_fails_ends_the_node_with_the_reason_in_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.new_event_loop()
    ending: list[object] = []
    monkeypatch.setattr("os._exit", lambda status: (ending.append(status), loop.stop()))
    quiet, other_end = socket.socketpair()
    executive, lines = FailingExecutive(), []
    silent = SimpleNamespace(
        counters=SimpleNamespace(foreign_source=0, send_unreachable=0),
        node_ids={1},
        port=5405,
        group="",
        fileno=quiet.fileno,
        start=lambda *_: None,
        watch=lambda *_: None,
        flush=lambda: None,
        send=lambda *_: None,
        next_timer=math.inf,
        notices=list,
    )
    parts = SimpleNamespace(
        ring=Ring(1, derive({}, 1), 0, loop.time()),
        executive=executive,
        transport=silent,
        ring_store=silent,
        votes_store=None,
        key_change=None,
        reload=SimpleNamespace(node_list=None),
        links=silent,
        log=make_logger(lambda event: lines.append(event[:3])),
        log_crash=lambda error: ending.append(str(error)),
    )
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
