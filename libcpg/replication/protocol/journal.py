"""Decides what a replica writes to its disk, and what it may tell the others meanwhile. It does no I/O.

One write is in progress at a time, and the changes made meanwhile form the next. A replica acknowledges only the entries that are
on its disk. After a change of its ``Vote`` it sends nothing until that is on disk too, since every message repeats it.

A compaction spreads its snapshot over many writes, so that no acknowledgement waits for all of it. If it fails, the log
continues without it. A snapshot blocks the application's loop, so after a failure the next one waits, twice as long each time.
"""

from __future__ import annotations

import math
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from libcpg.replication.protocol.log import CommandPosition, Log, logger
from libcpg.replication.protocol.transfer import Sizes

_ROW_OVERHEAD: Final = 100
_RECORD_LIMIT: Final = 32 << 20
"""The size limit for the entries of one record, in bytes."""
_LONGEST_PAUSE_RETRIES: Final = 8
"""The limit for the pause before a snapshot without which the replica cannot vote, in units of the pause after a plain write."""
_SNAPSHOT_BYTES_PER_SECOND: Final = 16 << 20
"""That limit grows by a second for each such amount of snapshot, so that the attempts take a few percent of a core."""
_LONGEST_COMPACTION_PAUSE_SECONDS: Final = 300.0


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
    digests: Sequence[int] = ()
    """The log's full digests at the last indexes up to ``commit``, as far as they are known."""
    part: Part | None = None
    needs_sync: bool = True
    """False if the record only adds the digest of entries that are on disk already."""
    is_strict_service: bool = False
    failures: Sequence[CommandPosition] | None = None
    """The commands since the previous record's ``commit`` in which ``apply`` raised an exception; None if that is unknown."""

    @classmethod
    def of_state(cls, vote: Vote, log: Log) -> Record:
        """Return a record with a snapshot."""
        state = log.pending, log.snapshot(with_window=True), log.full_digests.window()
        return cls(vote, log.commit, log.commit + 1, *state, is_strict_service=log.is_strict_service)

    @property
    def size(self) -> int:
        return _ROW_OVERHEAD + sum(map(len, self.entries))


class Part(NamedTuple):
    """A range of the snapshot of ``state``. With the last part, ``state`` replaces the records up to the one with the first."""

    state: Record
    start: int
    end: int

    @property
    def data(self) -> memoryview:
        return memoryview(self.state.snapshot or b"")[self.start : self.end]

    @property
    def is_last(self) -> bool:
        return self.end >= len(self.state.snapshot or b"")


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

    @property
    def written(self) -> int:
        """The last index that no later write will need."""
        return self._log.last

    def voted(self, *, kept: int = sys.maxsize, new_state: bool = False) -> None:
        """Note a change of the vote. Only the entries up to ``kept`` are unchanged, and none if there is a ``new_state``."""

    def flush(self, vote: Vote, now: float, *, is_quiet: bool = True) -> None:
        """Start the next write, if one is due. The results of commands get a write of their own only if the log ``is_quiet``."""


class DiskJournal(Journal):
    """The journal of a replica with a state directory."""

    def __init__(
        self, log: Log, write: Writer, stored: tuple[int, int], sizes: Sizes, stagger: float, retry_seconds: float
    ) -> None:
        """``stored`` has the sizes of the snapshot and of the records on disk.

        A new snapshot replaces the records once they exceed the fraction ``stagger`` of both it and ``sizes.log``.
        """
        super().__init__(log)
        self._write, self._sizes, self._stagger, self._retry_seconds = write, sizes, stagger, retry_seconds
        self._snapshot_bytes, self._record_bytes = stored
        self._acknowledged = self._written = log.last
        """``_written`` also counts the write in progress."""
        self._commit = log.commit
        """The commit index of the last record."""
        self._part: Part | None = None
        """The last part written of a compaction that is not complete."""
        self._votes = 0
        self._needs_snapshot = self._busy = False
        self._now = self._retry_at = self._compact_at = -math.inf
        self._snapshot_pause = 0.0
        """The seconds to wait after the latest failure of a snapshot or a compaction; 0 once one has succeeded."""
        self._failures: list[CommandPosition] = []
        """The commands that have failed since the last record."""
        log.on_failure = lambda position, error: self._failures.append(position)

    @property
    def acknowledged(self) -> int:
        return self._acknowledged

    @property
    def written(self) -> int:
        return self._log.last if self.failed else self._written  # A failed disk may stay so, and can resume from a snapshot.

    def voted(self, *, kept: int = sys.maxsize, new_state: bool = False) -> None:
        self._votes += 1
        self.held = True
        self._needs_snapshot |= new_state
        self._written = min(self._written, kept)
        self._acknowledged = self._log.last

    def flush(self, vote: Vote, now: float, *, is_quiet: bool = True) -> None:
        self._now = now
        is_due = now >= self._retry_at if self.failed else self._needs_sync or (is_quiet and self._commit < self._log.commit)
        if self._busy or not is_due:
            return
        self._retry_at = now + self._retry_seconds
        # A disk that lags too far needs a snapshot as well.
        needs_snapshot = self._needs_snapshot or self._written < self._log.base
        try:
            record = self._snapshot(vote) if needs_snapshot else self._next_record(vote)
        except Exception as error:
            self._postpone_snapshot(self._snapshot_bytes)
            self._fail(error)
            return
        # A failed write may have taken effect, so the next record must extend both the old contents and the new.
        can_omit_snapshot = not needs_snapshot and self._written >= record.first - 1
        self._busy, self._needs_snapshot, self._written = True, False, record.first + len(record.entries) - 1
        self._write(record, partial(self._done, record, self._votes, can_omit_snapshot))

    @property
    def _needs_sync(self) -> bool:
        return self.held or self.failed or self._written < self._log.last or self._part is not None

    def _snapshot(self, vote: Vote) -> Record:
        self._failures.clear()  # They may belong to a log that has been replaced.
        return Record.of_state(vote, self._log)

    def _next_record(self, vote: Vote) -> Record:
        log = self._log
        # A vote goes to disk together with the whole log that it describes.
        entries = log.after(self._written, sys.maxsize if self.held else _RECORD_LIMIT)
        last = self._written + len(entries)
        commit = min(log.commit, last)
        digests = () if (digest := log.full_digests.at(commit)) is None else (digest,)
        first, failures = self._written + 1, [position for position in self._failures if position[0] <= commit]
        record = Record(vote, commit, first, entries, None, digests, None, self._needs_sync, log.is_strict_service, failures)
        step = self._sizes.part + 2 * record.size  # The compaction must outpace the log.
        if self._part is not None:
            return record._replace(part=Part(self._part.state, self._part.end, self._part.end + step))
        is_long = self._record_bytes > self._stagger * max(self._sizes.log, self._snapshot_bytes)
        is_due = self._now >= self._compact_at if self._snapshot_pause else is_long
        # Only new entries start a compaction, so a replica that the group has not admitted keeps its log.
        if is_due and not self.failed and entries and last == log.last:
            try:
                part = Part(Record.of_state(vote, log), 0, step)
                return part.state if part.is_last else record._replace(part=part)
            except Exception:
                logger.exception("cannot take a snapshot, so the state directory keeps growing")
                self._postpone_compaction()
        return record

    def _done(self, record: Record, votes: int, can_omit_snapshot: bool, error: Exception | None) -> None:
        self._busy, self.progressed, self._part = False, True, None
        if error is not None:
            self._written = min(self._written, record.first - 1)
            if record.snapshot is None and record.part is None:
                self._fail(error)
            elif can_omit_snapshot:
                logger.warning("postponing a compaction, so the state directory keeps growing: %s", error)
                self._postpone_compaction()
            else:
                self._needs_snapshot = True
                self._postpone_snapshot(len(record.snapshot or b""))
                self._fail(error)
            return
        if self.failed:
            logger.warning("this replica can write to its state directory again")
        self.failed, self._commit = False, record.commit
        self._failures = [position for position in self._failures if position[0] > record.commit]
        if record.part is not None and not record.part.is_last:
            self._part = record.part
        elif record.part is not None or record.snapshot is not None:
            self._snapshot_pause = 0.0
        snapshot = record.part.state.snapshot if record.part is not None and not record.part.start else record.snapshot
        if snapshot is not None:
            self._snapshot_bytes, self._record_bytes = len(snapshot), 0
        self._record_bytes += record.size
        if votes == self._votes:
            self.held, self._acknowledged = False, record.first + len(record.entries) - 1

    def _postpone_compaction(self) -> None:
        self._compact_at = self._now + self._longer_pause(_LONGEST_COMPACTION_PAUSE_SECONDS)

    def _postpone_snapshot(self, size: int) -> None:
        limit = _LONGEST_PAUSE_RETRIES * self._retry_seconds + size / _SNAPSHOT_BYTES_PER_SECOND
        self._retry_at = self._now + self._longer_pause(limit)

    def _longer_pause(self, limit: float) -> float:
        self._snapshot_pause = min(max(2 * self._snapshot_pause, self._retry_seconds), limit)
        return self._snapshot_pause

    def _fail(self, error: Exception) -> None:
        if not self.failed:
            logger.error("this replica stops voting until it can write to its state directory: %s", error)
        self.failed = True
