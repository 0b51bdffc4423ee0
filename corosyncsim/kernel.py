"""Virtual time: a queue of scheduled actions and a seeded random number generator.

Every event in a simulated cluster is an action run from this queue, and all randomness derives from the seed. A seed therefore
yields the same history on every machine and under every hash seed. Actions due at the same instant run in the order in which they
were scheduled.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush
from random import Random
from typing import Any

ACTIONS_PER_INSTANT_LIMIT = 200_000
"""More actions than this at a single instant are treated as an infinite loop."""


class Stuck(RuntimeError):
    """The simulation keeps running actions without advancing time."""


class Kernel:
    """The clock and event queue of one simulation. Times are in seconds since its start."""

    __slots__ = ("_agenda", "_scheduled", "actions", "now", "random")

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now = 0.0
        self.actions = 0
        self._agenda: list[tuple[float, int, Callable[..., object], tuple[Any, ...]]] = []
        self._scheduled = 0

    @property
    def pending(self) -> int:
        """The number of actions that are scheduled."""
        return len(self._agenda)

    @property
    def next_time(self) -> float:
        """When the next action is due. One must be pending."""
        return self._agenda[0][0]

    def at(self, time: float, action: Callable[..., object], *arguments: Any) -> None:
        """Run ``action(*arguments)`` at ``time``, or now if that has passed.

        Actions cannot be cancelled, so each must check whether it still applies.
        """
        self._scheduled += 1
        heappush(self._agenda, (time if time > self.now else self.now, self._scheduled, action, arguments))

    def after(self, delay: float, action: Callable[..., object], *arguments: Any) -> None:
        """Run ``action(*arguments)`` ``delay`` seconds from now."""
        self._scheduled += 1
        heappush(self._agenda, (self.now + delay if delay > 0 else self.now, self._scheduled, action, arguments))

    def run_until(self, end: float) -> None:
        """Run all actions due up to and including ``end``, then advance the clock to ``end``. Raises Stuck."""
        agenda = self._agenda
        at_this_instant = 0
        while agenda and agenda[0][0] <= end:
            time, _, action, arguments = heappop(agenda)
            if time > self.now:
                self.now = time
                at_this_instant = 0
            at_this_instant += 1
            if at_this_instant > ACTIONS_PER_INSTANT_LIMIT:
                raise Stuck(f"more than {ACTIONS_PER_INSTANT_LIMIT} actions at {time:.6f} s, the last one {action!r}")
            self.actions += 1
            action(*arguments)
        self.now = max(self.now, end)
