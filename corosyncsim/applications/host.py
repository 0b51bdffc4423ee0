"""A simulated host, as replicas see it.

State directories are real SQLite files below a temporary directory. A record reaches them only when it counts as synced. Until
then it is in a model of the page cache, which outlives the process but not the host. SQLite itself need not sync.
"""

from __future__ import annotations

import asyncio
import errno
import os
import sqlite3
from collections import deque
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, Final
from unittest.mock import patch

from coroipc.handshake import Daemon
from corosyncsim.applications.clocks import BEGINNING
from corosyncsim.applications.loop import current
from corosyncsim.applications.sandbox import Discarded, simulating
from corosyncsim.kernel import Kernel
from libcpg.replication.disk.storage import StateDirectory
from libcpg.replication.host import ReplicaEnvironment, already_claimed
from libcpg.replication.protocol.journal import Done, Record

SYNC_SECONDS: Final = (0.001, 0.01)


class SimulatedDisk:
    """One open state directory."""

    def __init__(self, storage: StateDirectory, host: SimulatedHost, wake: Callable[[], object]) -> None:
        self.storage, self._host, self._wake = storage, host, wake
        self._loop = asyncio.get_running_loop()
        self._jobs: deque[tuple[Record, Done]] = deque()
        self._unsynced: list[Record] = []
        self._idle = asyncio.Event()
        current.get().resources.callback(self._process_ended)

    def __call__(self, record: Record, done: Done) -> None:
        self._jobs.append((record, done))
        if len(self._jobs) == 1:
            self._begin()

    async def aclose(self) -> None:
        while self._jobs:
            self._idle.clear()
            await self._idle.wait()
        if current.get().alive:
            self.close(sync=True)

    def close(self, *, sync: bool) -> None:
        if sync:
            self._sync()
        self._unsynced.clear()
        self.storage.close()

    def _begin(self) -> None:
        self._loop.call_later(self._host.sync_time() if self._jobs[0][0].needs_sync else 0.0, self._finish)

    def _finish(self) -> None:
        record, done = self._jobs.popleft()
        error = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)) if self._host.disk_is_full else None
        if error is None:
            self._unsynced.append(record)
            if record.needs_sync:
                self._sync()
        if self._jobs:
            self._begin()
        self._idle.set()
        done(error)
        self._wake()

    def _sync(self) -> None:
        while self._unsynced:
            self.storage.write(self._unsynced.pop(0))

    def _process_ended(self) -> None:
        # The write in progress may have reached the page cache.
        if self._jobs and not self._host.disk_is_full and self._host.random.random() < 0.5:
            self._unsynced.append(self._jobs[0][0])


class SimulatedHost(ReplicaEnvironment):
    """The disk, clock and claims of one node."""

    def __init__(self, kernel: Kernel, random: Random, root: Callable[[], Path]) -> None:
        """``root`` returns the real directory that stands for the host's ``/``."""
        self._kernel, self.random, self._root = kernel, random, root
        self.paused = self.disk_is_full = False
        self._slow_sync = self._slow_until = 0.0
        self._claims: dict[bytes, ExitStack] = {}
        self._disks: dict[tuple[str, bytes], SimulatedDisk] = {}

    def time(self) -> float:
        return BEGINNING + self._kernel.now

    def random_bytes(self, count: int) -> bytes:
        return self.random.randbytes(count)

    def scheduler(self) -> Callable[[Callable[[], object]], object]:
        return current.get().when_idle

    def wait_readable(self, descriptor: int, seconds: float) -> bool:
        return False  # A simulated connection holds nothing back.

    def close_at_exit(self, replica: object) -> None:
        pass  # The exit of the real process comes after the simulation has ended.

    def claim(self, group: bytes, daemon: Daemon) -> AbstractContextManager[object]:
        if not current.get().alive:
            raise Discarded
        if group in self._claims:
            raise already_claimed(group)
        claim = self._claims[group] = current.get().resources.enter_context(ExitStack())
        claim.callback(partial(self._claims.pop, group))
        return claim

    def open_disk(
        self, directory: str, group: bytes, node: int, replicas: Collection[int], wake: Callable[[], object]
    ) -> SimulatedDisk:
        if (earlier := self._disks.pop((directory, group), None)) is not None:
            earlier.close(sync=True)
        with (
            patch.object(sqlite3, "connect", partial(_connect_without_syncs, sqlite3.connect)),
            simulating(current.get().loop, restricted=False),  # These files are the host's, which outlives the process.
        ):
            storage = StateDirectory(self._root() / directory.lstrip("/"), group, node, replicas)
        disk = self._disks[directory, group] = SimulatedDisk(storage, self, wake)
        return disk

    def slow_down_disk(self, latency: float, seconds: float) -> None:
        """Add ``latency`` to each sync, for the next ``seconds``."""
        self._slow_sync, self._slow_until = latency, self._kernel.now + seconds

    def sync_time(self) -> float:
        """Return the seconds that a sync takes if it begins now."""
        return self.random.uniform(*SYNC_SECONDS) + max(min(self._slow_sync, self._slow_until - self._kernel.now), 0.0)

    def lose_power(self) -> None:
        """Drop whatever is not synced. The processes must have ended."""
        while self._disks:
            self._disks.popitem()[1].close(sync=False)


def _connect_without_syncs(connect: Callable[..., sqlite3.Connection], *arguments: Any, **options: Any) -> sqlite3.Connection:
    """Open a database that never waits for the real disk, and ignores attempts to change that."""

    def authorize(action: int, name: str | None, *unused: object) -> int:
        return sqlite3.SQLITE_IGNORE if (action, name) == (sqlite3.SQLITE_PRAGMA, "synchronous") else sqlite3.SQLITE_OK

    connection = connect(*arguments, **options)
    connection.execute("PRAGMA synchronous = OFF")
    connection.set_authorizer(authorize)
    return connection
