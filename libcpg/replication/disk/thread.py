"""Writes a replica's records in a thread, so that a sync never blocks its event loop."""

from __future__ import annotations

import asyncio
import queue
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from libcpg.replication.disk.storage import StateDirectory
from libcpg.replication.protocol.journal import Done, Record


class DiskThread:
    """A ``Writer`` for asyncio. An executor would not do: it refuses work as soon as the main thread has ended."""

    def __init__(self, storage: StateDirectory, wake: Callable[[], object]) -> None:
        """Start the thread. ``wake`` is called in the running loop after each write."""
        self.storage, self._wake = storage, wake
        self._loop = asyncio.get_running_loop()
        self._jobs: queue.SimpleQueue[tuple[Record, Done] | None] = queue.SimpleQueue()
        self._closed = asyncio.Event()
        self._thread = threading.Thread(target=self._run, name="libcpg-disk", daemon=True)
        self._thread.start()

    def __call__(self, record: Record, done: Done) -> None:
        self.write_without_loop(record, partial(self._in_loop, self._finish, done))

    def write_without_loop(self, record: Record, done: Done) -> None:
        """Write a record, and call ``done`` in the disk's thread."""
        self._jobs.put((record, done))

    async def aclose(self) -> None:
        """Wait for the writes in progress, and close the files."""
        self._jobs.put(None)
        await self._closed.wait()

    def close(self, timeout: float) -> bool:
        """Like ``aclose``, but without the loop. Return False if that takes longer than ``timeout`` seconds."""
        self._jobs.put(None)
        self._thread.join(timeout)
        return not self._thread.is_alive()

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
            done(error)
        else:
            done(None)
        return True

    def _in_loop(self, callback: Callable[..., object], *arguments: object) -> None:
        with suppress(RuntimeError):  # The loop has been closed without the replica, which the exit will close.
            self._loop.call_soon_threadsafe(callback, *arguments)

    def _finish(self, done: Done, error: Exception | None) -> None:
        done(error)
        self._wake()
