"""Event-driven waits with a timeout, in place of polling or fixed sleeps."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

STEP_LIMIT = 20.0
"""Time limit for one step, in seconds. It allows for a busy machine."""


class Changes:
    """A condition that observers signal with ``notify``, so that a waiter re-evaluates its predicate."""

    def __init__(self) -> None:
        self._changed = asyncio.Event()

    def notify(self) -> None:
        """Wake the waiting task."""
        self._changed.set()

    async def until(self, holds: Callable[[], bool], limit: float = STEP_LIMIT) -> bool:
        """Wait up to ``limit`` seconds for ``holds()`` to become true, and return whether it did.

        Supports one waiter at a time.
        """
        try:
            async with asyncio.timeout(limit):
                while not holds():
                    self._changed.clear()
                    await self._changed.wait()
        except TimeoutError:
            return holds()
        return True
