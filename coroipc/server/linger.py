"""Lets a sender finish its burst before the server reads it.

A real-time server preempts a client on the same CPU at its first request, and would then wake up once for each of the others.
"""

from __future__ import annotations

import asyncio
from time import monotonic, sleep
from typing import Final

from coroipc.server.client_ring import ClientRing

STEP: Final = 60e-6
QUIET_STEPS: Final = 2
"""Steps without a new request after which a burst counts as finished. A token visit can keep the client off the CPU for one."""
TURN_LIMIT: Final = 0.001
"""Seconds for all clients together in one iteration of the event loop. Every sender gets to run while the server sleeps."""


class Linger:
    """Sleeps in the event loop, whose own timers are too coarse."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._deadline = 0.0
        """When this turn's time is used up; 0 until its first wait."""

    def wait(self, requests: ClientRing, expected: int) -> None:
        """Sleep while requests keep arriving, until ``expected`` are unread."""
        unread, quiet = requests.unread(), 0
        while 0 < unread < expected and quiet < QUIET_STEPS and self._has_time():
            sleep(STEP)
            before, unread = unread, requests.unread()
            quiet = 0 if unread > before else quiet + 1

    def _has_time(self) -> bool:
        now = monotonic()
        if not self._deadline:
            self._deadline = now + TURN_LIMIT
            self._loop.call_soon(self._next_turn)
        return now < self._deadline

    def _next_turn(self) -> None:
        self._deadline = 0.0
