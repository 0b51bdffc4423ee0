"""Shows a simulated test's fixtures the test's clocks, since the objects that they create keep the times that they have read.

Nothing is refused to a fixture, and it may wait for a real server. Its clocks stand still, so that they read the same in every
run, except that a sleep or a wait that times out advances them by its length. Its own deadlines therefore still expire.
"""

from __future__ import annotations

import os
import selectors
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any, Final
from unittest.mock import patch

from corosyncsim.applications.clocks import virtual_clocks
from corosyncsim.applications.loop import SHORTEST_TIMER, Loop
from corosyncsim.applications.redirect import Redirections
from corosyncsim.applications.sandbox import simulating, this_thread

_WAITS: Final = (
    (threading.Condition, "wait"),
    *((selector, "select") for selector in (selectors.SelectSelector, selectors.PollSelector, selectors.EpollSelector)),
)
"""The methods that take a timeout, and return something false when it has passed."""


def _advance(loop: Loop, seconds: float) -> None:
    loop.kernel.now += max(seconds, SHORTEST_TIMER)
    loop.clock_reads = 0


def _sleep(loop: Loop, real: Callable[[float], None], seconds: float) -> None:
    real(seconds)
    _advance(loop, seconds)


def _timed(loop: Loop, real: Callable[..., object]) -> Callable[..., object]:
    def wait(self: Any, timeout: float | None = None) -> object:
        result = real(self, timeout)
        if not result and timeout is not None and this_thread.loop is loop:
            _advance(loop, timeout)
        return result

    return wait


_SLEEP: Final = Redirections({"time.sleep": _sleep})
os.register_at_fork(after_in_child=lambda: setattr(this_thread, "loop", None))  # A server that a fixture forks is real.


@contextmanager
def fixture_clocks(now: float) -> Iterator[None]:
    """Set this thread's clocks to a virtual time."""
    with ExitStack() as stack:
        loop = stack.enter_context(closing(Loop(0)))
        loop.kernel.now = now
        stack.enter_context(virtual_clocks())
        stack.enter_context(_SLEEP.applied())
        for owner, name in _WAITS:
            stack.enter_context(patch.object(owner, name, _timed(loop, getattr(owner, name))))
        stack.enter_context(simulating(loop, restricted=False))
        yield
