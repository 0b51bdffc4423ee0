"""Writes a replica's records in a thread, so that a sync never blocks its event loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue

from libcpg.replication.disk.storage import StateDirectory
from libcpg.replication.protocol.journal import Done, Record


class DiskThread:
    """A ``Writer`` for asyncio. An executor would not do: it refuses work as soon as the main thread has ended."""

    def __init__(self, storage: StateDirectory, wake: Callable[[], object]) -> None:
        """Start the thread. ``wake`` is called in the running loop after each write."""
        self.storage, self._wake = storage, wake
        self._loop = asyncio.get_running_loop()
        self._jobs: SimpleQueue[tuple[Record, Done] | None] = SimpleQueue()
        self._closed = asyncio.Event()
        threading.Thread(target=self._run, name="libcpg-disk", daemon=True).start()

    def __call__(self, record: Record, done: Done) -> None:
        self._jobs.put((record, done))

    async def aclose(self) -> None:
        """Wait for the writes in progress, and close the files."""
        self._jobs.put(None)
        await self._closed.wait()

    def _run(self) -> None:
        try:
            while self._write_next():
                pass
        finally:
            with suppress(OSError):  # Everything that was acknowledged is on disk already.
                self.storage.close()
            self._in_loop(self._closed.set)

    def _write_next(self) -> bool:
        if (job := self._jobs.get()) is None:
            return False
        record, done = job
        try:
            self.storage.write(record)
        except Exception as error:
            return self._in_loop(self._finish, done, error)
        return self._in_loop(self._finish, done, None)

    def _in_loop(self, callback: Callable[..., object], *arguments: object) -> bool:
        """Return False if the loop has been closed without closing the replica."""
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(callback, *arguments)
            return True
        return False

    def _finish(self, done: Done, error: Exception | None) -> None:
        done(error)
        self._wake()
