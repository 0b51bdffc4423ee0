"""Notifications in slices: a change with thousands of trackers holds up neither the engine nor other users' programs.

What one user's programs are to be sent waits in one queue, in order, and users take turns.
The answer to a change waits there too, behind the notifications that came before it: a program whose change was answered has been
told of it, as with upstream.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from corosyncd.engines.engine import Host

TURN_BYTES: Final = 512 << 10
"""Bytes of notifications sent before the engine's other work has its turn: 10 to 20 ms."""
SHARE_BYTES: Final = 64 << 10
"""Bytes of them for one user before the next one has its turn."""
CONTINUE: Final = "continue notifying"
"""Token of the timer that brings the next slice."""


class _Queue:
    """One user's notifications: how many wait, and the steps that send them. A step gives the bytes of each as it sends it."""

    __slots__ = ("steps", "waiting")

    def __init__(self) -> None:
        self.steps: deque[tuple[int, Iterator[int]]] = deque()
        self.waiting = 0


class Notifier:
    """The notifications that have not been sent yet, by user."""

    def __init__(self, host: Host) -> None:
        """Nothing waits."""
        self._host = host
        self._queues: dict[int, _Queue] = {}
        self._turn = -1.0
        self._left = 0

    def add(self, account: int, count: int, step: Iterator[int]) -> int:
        """Queue ``count`` notifications for programs of a user; how many wait for them now."""
        queue = self._queues.setdefault(account, _Queue())
        queue.steps.append((count, step))
        queue.waiting += count
        return queue.waiting

    def afterwards(self, account: int, act: Callable[[], None]) -> None:
        """Act when all that waits for the user's programs has been sent: now, if nothing does."""
        if account in self._queues:
            self.add(account, 0, _acting(act))
        else:
            act()

    def send(self) -> None:
        """Send what this turn of the engine has time for."""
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

    def go_on(self) -> None:
        """The timer has expired: other work has had its turn."""
        self._turn = -1.0
        self.send()


def _send_share(queue: _Queue) -> int:
    """The bytes sent."""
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
