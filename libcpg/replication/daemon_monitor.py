"""Tells a replica's ``Leases`` the daemon's timers, and that its cpg engine still answers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from coroipc.errors import CorosyncError
from coroipc.handshake import Daemon
from libcmap.async_api import AsyncCmap
from libcpg.replication.leases import Leases
from libcpg.replication.log import logger

_PREFIX: Final = "runtime.config.totem."
"""The keys of the values in force, which include ``token_coefficient``. Corosync has them too."""
_CALL_TIMEOUT: Final = 5.0
_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 60.0


class DaemonMonitor:
    """Runs for as long as one connection to the group."""

    def __init__(self, leases: Leases, daemon: Daemon, probe: Callable[[], Awaitable[object]], interval: float) -> None:
        """``probe`` makes a round trip to the cpg engine. It is called every ``interval`` seconds while a lease is wanted."""
        self._leases = leases
        self.attempted = asyncio.Event()
        """Set once the timers have been read, or that has failed."""
        self._tasks = [asyncio.create_task(self._follow_timers(daemon)), asyncio.create_task(self._probe(probe, interval))]

    async def aclose(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)

    async def _follow_timers(self, daemon: Daemon) -> None:
        pause = _FIRST_PAUSE
        while True:
            try:
                async with AsyncCmap(timeout=_CALL_TIMEOUT, **daemon) as cmap:
                    for name in ("token", "consensus"):
                        await cmap.track(_PREFIX + name)
                    while True:
                        token, consensus = [int(await cmap.get(_PREFIX + name)) / 1000 for name in ("token", "consensus")]
                        self._leases.set_timers(token, consensus)
                        self.attempted.set()
                        await cmap.next_event()
                        pause = _FIRST_PAUSE
            except (CorosyncError, OSError, ValueError) as error:
                if not self._leases.has_timers and not self.attempted.is_set():
                    logger.warning(
                        "cannot read the ring's timers, so the loss of any host may cost this one its locks: %s", error
                    )
            finally:
                self.attempted.set()
            await asyncio.sleep(pause)
            pause = min(2 * pause, _LONGEST_PAUSE)

    async def _probe(self, probe: Callable[[], Awaitable[object]], interval: float) -> None:
        loop = asyncio.get_running_loop()
        with suppress(CorosyncError):  # The replica notices a lost connection itself.
            while True:
                await asyncio.sleep(interval)
                if self._leases.own.asking:
                    asked_at = loop.time()
                    await probe()
                    self._leases.answered_at = asked_at
