"""The flight recorder: recent notable log records, synced to disk so that they survive a reset or fencing.

Two small files are used alternately. A separate thread writes them, so a hung disk delays neither the log nor the ring.
"""

from __future__ import annotations

import json
import os
import queue
import threading
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from corosyncd.log.boot_id import boot_id
from corosyncd.log.flight_files import FILES, is_full, newest
from corosyncd.log.levels import WORDS
from corosyncd.log.records import Record

QUEUE_LIMIT: Final = 1000
"""Maximum number of records waiting to be written. Further records are dropped and counted."""
CLOSE_SECONDS: Final = 1.0
"""Seconds that the log process waits for the disk when it exits."""


class FlightRecorder:
    """Writes log records to disk as JSON lines."""

    def __init__(self, folder: str) -> None:
        """``folder`` is the state directory. The files are created when the first record is written."""
        self._folder = Path(folder)
        self._queue: queue.Queue[Record | None] = queue.Queue(QUEUE_LIMIT)
        self._lost = 0
        self.failure = ""
        """Why the last write failed; empty if it succeeded."""
        self._boot = boot_id()
        self._thread = threading.Thread(target=self._write, name="flight recorder", daemon=True)
        self._thread.start()

    def take(self, record: Record) -> None:
        """Queue a record without blocking. If any are dropped, the next record carries their count."""
        if self._lost:
            record = record._replace(dropped=record.dropped + self._lost)
        try:
            self._queue.put_nowait(record)
            self._lost = 0
        except queue.Full:
            self._lost += 1

    def close(self) -> None:
        """Write the queued records, waiting up to ``CLOSE_SECONDS``."""
        try:
            self._queue.put(None, timeout=CLOSE_SECONDS)
        except queue.Full:
            return
        self._thread.join(CLOSE_SECONDS)

    def _write(self) -> None:
        current = newest(self._folder)
        while True:
            batch = [self._queue.get()]
            while not self._queue.empty():
                batch.append(self._queue.get())
            lines = "".join(self._line(record) for record in batch if record is not None)
            try:
                if is_full(self._folder / FILES[current]):
                    current = 1 - current
                    (self._folder / FILES[current]).write_bytes(b"")
                if lines:
                    _append(self._folder / FILES[current], lines.encode("utf-8", "backslashreplace"))
                    self.failure = ""
            except OSError as error:
                self._lost += len(batch)
                self.failure = f"The flight record in {self._folder} cannot be written: {error.strerror}"
            if batch[-1] is None:
                return

    def _line(self, record: Record) -> str:
        age = time.time() - record.seconds
        entry = {
            "time": datetime.fromtimestamp(record.seconds, UTC).isoformat(timespec="milliseconds"),
            "up": round(time.clock_gettime(time.CLOCK_BOOTTIME) - age, 3),
            "boot": self._boot,
            "subsystem": record.subsystem,
            "level": WORDS[record.priority],
            "text": record.text,
            **record.structured(),
            **({"dropped": record.dropped} if record.dropped else {}),
        }
        return json.dumps(entry, ensure_ascii=False) + "\n"


def _append(path: Path, content: bytes) -> None:
    descriptor = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o644)
    try:
        size = os.fstat(descriptor).st_size
        if size and os.pread(descriptor, 1, size - 1) != b"\n":
            content = b"\n" + content  # The host went down in the middle of a line.
        os.write(descriptor, content)
        os.fdatasync(descriptor)
    finally:
        os.close(descriptor)
