"""Decides what a replica writes to its disk, and what it may tell the others meanwhile. It does no I/O.

One write is in progress at a time, and the changes made meanwhile form the next. A replica acknowledges only the entries that are
on its disk. After a change of its ``Vote`` it sends nothing until that is on disk too, since every message repeats it.
"""

from __future__ import annotations

import math
import sys
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from libcpg.replication.log import Log, logger

_ROW_OVERHEAD: Final = 100
_RECORD_LIMIT: Final = 32 << 20
"""The size limit for the entries of one record, in bytes."""


class Vote(NamedTuple):
    """The fields of a ``wire.Report`` that elections rely on."""

    promised: int
    history: int
    log_epoch: int


class Record(NamedTuple):
    """One write: a replica's vote and commit index, and its log from the index ``first`` on."""

    vote: Vote
    commit: int
    first: int
    entries: list[bytes]
    snapshot: bytes | None = None
    """The state as of ``commit``. It makes all earlier records unnecessary."""

    @property
    def size(self) -> int:
        return _ROW_OVERHEAD + sum(map(len, self.entries))


Done = Callable[[Exception | None], None]
Writer = Callable[[Record, Done], None]
"""Writes and syncs a record, and then calls back with any error. That must be on the thread that runs the replica."""


def write_now(write: Callable[[Record], None], record: Record, done: Done) -> None:
    """Make a Writer of a function that blocks."""
    try:
        write(record)
    except OSError as error:
        done(error)
    else:
        done(None)


class Journal:
    """The journal of a replica without a disk, which acknowledges whatever it has in memory."""

    held = False
    """Whether a change of the vote is not on disk yet."""
    failed = False
    """Whether the last write failed."""
    progressed = False
    """Whether a write has ended since the replica last ran."""

    def __init__(self, log: Log) -> None:
        self._log = log

    @property
    def acknowledged(self) -> int:
        """The last index to report. While ``held``, it is the one that will be true when the report is sent."""
        return self._log.last

    def voted(self, *, kept: int = sys.maxsize, new_state: bool = False) -> None:
        """Note a change of the vote. Only the entries up to ``kept`` are unchanged, and none if there is a ``new_state``."""

    def flush(self, vote: Vote, now: float) -> None:
        """Start the next write, if one is due."""


class DiskJournal(Journal):
    """The journal of a replica with a state directory."""

    def __init__(self, log: Log, write: Writer, stored: tuple[int, int], compaction: float, retry_seconds: float) -> None:
        """``stored`` has the sizes of the snapshot and of the records on disk.

        A new snapshot replaces the records once they are larger than both it and ``compaction`` bytes.
        """
        super().__init__(log)
        self._write, self._compaction, self._retry_seconds = write, compaction, retry_seconds
        self._snapshot_bytes, self._record_bytes = stored
        self._acknowledged = self._written = log.last
        """``_written`` also counts the write in progress."""
        self._votes = 0
        self._needs_snapshot = self._busy = False
        self._retry_at = -math.inf

    @property
    def acknowledged(self) -> int:
        return self._acknowledged

    def voted(self, *, kept: int = sys.maxsize, new_state: bool = False) -> None:
        self._votes += 1
        self.held = True
        self._needs_snapshot |= new_state
        self._written = min(self._written, kept)
        self._acknowledged = self._log.last

    def flush(self, vote: Vote, now: float) -> None:
        is_due = now >= self._retry_at if self.failed else self.held or self._written < self._log.last
        if self._busy or not is_due:
            return
        self._retry_at = now + self._retry_seconds
        try:
            record = self._next_record(vote)
        except Exception as error:
            self._fail(error)
            return
        self._busy, self._needs_snapshot, self._written = True, False, record.first + len(record.entries) - 1
        self._write(record, partial(self._done, record, self._votes))

    def _next_record(self, vote: Vote) -> Record:
        log = self._log
        # A vote goes to disk together with the whole log that it describes. A disk that lags too far needs a snapshot as well.
        if self._needs_snapshot or self._written < log.base:
            return Record(vote, log.commit, log.commit + 1, log.pending, log.snapshot())
        if self._record_bytes > max(self._compaction, self._snapshot_bytes) and not log.is_suspect:
            try:
                return Record(vote, log.commit, log.commit + 1, log.pending, log.snapshot())
            except Exception:
                logger.exception("cannot take a snapshot, so the state directory keeps growing")
                self._record_bytes = 0
        entries = log.after(self._written, sys.maxsize if self.held else _RECORD_LIMIT)
        return Record(vote, min(log.commit, self._written + len(entries)), self._written + 1, entries)

    def _done(self, record: Record, votes: int, error: Exception | None) -> None:
        self._busy, self.progressed = False, True
        if error is not None:
            self._written = min(self._written, record.first - 1)
            self._needs_snapshot |= record.snapshot is not None  # It may have replaced the records that the next would extend.
            self._fail(error)
            return
        if self.failed:
            logger.warning("this replica can write to its state directory again")
        self.failed = False
        if record.snapshot is not None:
            self._snapshot_bytes, self._record_bytes = len(record.snapshot), 0
        self._record_bytes += record.size
        if votes == self._votes:
            self.held, self._acknowledged = False, record.first + len(record.entries) - 1

    def _fail(self, error: Exception) -> None:
        if not self.failed:
            logger.error("this replica stops voting until it can write to its state directory: %s", error)
        self.failed = True
