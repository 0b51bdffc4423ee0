"""Sends notifications in batches, so that a change with thousands of trackers delays neither the engine nor other users.

Each user has a FIFO queue, and the queues are served round-robin. The reply to a change goes through the same queue, so that, as
in Corosync, a client has been notified of its own change by the time it gets the reply.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from corosyncd.engines.engine import Host

TURN_BYTES: Final = 512 << 10
"""The bytes of notifications sent before yielding to the engine's other work. This takes 10 to 20 ms."""
SHARE_BYTES: Final = 64 << 10
"""The bytes of notifications sent to one user before moving on to the next."""
CONTINUE: Final = "continue notifying"
"""The token of the timer that sends the next batch."""


class _Queue:
    """One user's pending notifications. Each step is a generator that sends notifications and yields their sizes."""

    __slots__ = ("steps", "waiting")

    def __init__(self) -> None:
        self.steps: deque[tuple[int, Iterator[int]]] = deque()
        self.waiting = 0


class Notifier:
    """The pending notifications of all users."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._queues: dict[int, _Queue] = {}
        self._turn = -1.0
        self._left = 0

    def add(self, account: int, count: int, step: Iterator[int]) -> int:
        """Queue a step that sends ``count`` notifications to a user's clients. Return the user's total backlog."""
        queue = self._queues.setdefault(account, _Queue())
        queue.steps.append((count, step))
        queue.waiting += count
        return queue.waiting

    def afterwards(self, account: int, act: Callable[[], None]) -> None:
        """Call ``act`` once the user's pending notifications have been sent, or immediately if there are none."""
        if account in self._queues:
            self.add(account, 0, _acting(act))
        else:
            act()

    def send(self) -> None:
        """Send notifications up to this turn's budget, and schedule the rest."""
        now = self._host.now()
        if now != self._turn:
            self._turn, self._left = now, TURN_BYTES
        while self._queues and self._left > 0:
            account, queue = next(iter(self._queues.items()))
            self._left -= _send_share(queue)
            del self._queues[account]
            if queue.steps:
                self._queues[account] = queue
        if self._queues:
            self._host.after(0.0, CONTINUE)

    def resume(self) -> None:
        """Resume sending with a fresh budget, after the engine has done its other work."""
        self._turn = -1.0
        self.send()


def _send_share(queue: _Queue) -> int:
    """Send about SHARE_BYTES from one queue, and return the number of bytes sent."""
    sent = 0
    while queue.steps and sent < SHARE_BYTES:
        count, step = queue.steps[0]
        for size in step:
            sent += size
            if sent >= SHARE_BYTES:
                return sent
        queue.steps.popleft()
        queue.waiting -= count
    return sent


def _acting(act: Callable[[], None]) -> Iterator[int]:
    act()
    yield 0
