"""Tells a replica's ``Leases`` the daemon's timers.

It polls them on a short-lived connection. A process loses all its connections when an engine that it is connected to fails, so
with a tracker, a crash of the cmap engine would cost the replica its locks.
"""

from __future__ import annotations

import asyncio
from typing import Final

from coroipc.errors import CorosyncError
from coroipc.handshake import Daemon
from libcmap.async_api import AsyncCmap
from libcpg.replication.leases.exchange import Leases
from libcpg.replication.protocol.log import logger

POLL_SECONDS: Final = 2.0
_PREFIX: Final = "runtime.config.totem."
"""The keys of the values in force, which include ``token_coefficient``. Corosync has them too."""
_CALL_TIMEOUT: Final = 5.0
_LONGEST_PAUSE: Final = 60.0


class DaemonMonitor:
    """Runs for as long as one connection to the group."""

    def __init__(self, leases: Leases, daemon: Daemon) -> None:
        self._leases = leases
        self.attempted = asyncio.Event()
        """Set once the timers have been read, or that has failed."""
        self._task = asyncio.create_task(self._follow_timers(daemon))

    async def aclose(self) -> None:
        self._task.cancel()
        await asyncio.wait([self._task])

    async def _follow_timers(self, daemon: Daemon) -> None:
        pause = POLL_SECONDS
        while True:
            try:
                async with AsyncCmap(timeout=_CALL_TIMEOUT, **daemon) as cmap:
                    token, consensus = [int(await cmap.get(_PREFIX + name)) / 1000 for name in ("token", "consensus")]
                self._leases.set_timers(token, consensus)
                pause = POLL_SECONDS
            except (CorosyncError, OSError, RuntimeError, ValueError) as error:  # RuntimeError: no new thread.
                if not self.attempted.is_set():
                    logger.warning(
                        "cannot read the ring's timers, so the loss of any host may cost this one its locks: %s", error
                    )
                pause = min(2 * pause, _LONGEST_PAUSE)
            finally:
                self.attempted.set()
            await asyncio.sleep(pause)
