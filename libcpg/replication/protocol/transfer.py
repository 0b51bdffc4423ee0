"""State transfer. The receiver pulls the snapshot chunk by chunk, so a slow or stopped receiver costs the leader nothing."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from libcpg.replication.protocol.log import ENTRY_OVERHEAD, Log, logger
from libcpg.replication.protocol.wire import CHUNK, FETCH, READY, Report

SNAPSHOT_LIMIT: Final = 1 << 30
"""The maximum size of a snapshot in bytes."""
_SNAPSHOT_LIFETIME: Final = 5
"""How long an unused snapshot is kept, in failure timeouts. It must outlast the election that a slow ``snapshot`` can cause."""


class Sizes(NamedTuple):
    """Buffer sizes in bytes. They need not be equal on all replicas."""

    batch: int = 256 << 10
    """The size of the commands in one log entry, unless a single command is larger."""
    chunk: int = 256 << 10
    """The size of one chunk of a snapshot."""
    catch_up: int = 768 << 10
    """The size of the entries in one reply to a fetch."""
    window: int = 2 << 20
    """The amount of snapshot data in flight. Commands queue behind that data on the ring."""
    log: int = 16 << 20
    """The size of the applied entries that are kept for replicas that fall behind."""
    log_during_transfer: int = 256 << 20
    """The log size kept during a snapshot transfer. It also limits the new entries that a receiver buffers meanwhile."""
    part: int = 1 << 20
    """The least amount of a snapshot that a compaction adds to each write to the disk."""


class SnapshotSource:
    """The leader's snapshot. It is kept, with the log after it, while receivers may need it."""

    def __init__(self, log: Log, sizes: Sizes, failure_timeout: float) -> None:
        self._log = log
        self._sizes = sizes
        self._lifetime = _SNAPSHOT_LIFETIME * failure_timeout
        self._data = b""
        self._recipients: set[int] = set()
        self._identifier = self._index = self._volume = 0
        self._expiry = self._failed_until = -math.inf

    def chunk(self, recipient: int, identifier: int, offset: int, now: float) -> tuple[bytes, memoryview] | None:
        """Return the body of a CHUNK message.

        If the requested snapshot is gone, return the first chunk of the current snapshot.
        """
        if not identifier and self._log.volume - self._volume > len(self._data):
            self.release()  # A new receiver gets a fresh snapshot if the log has grown by more than the old snapshot's size.
        if not self._data and not self._take(now):
            return None
        self._expiry = now + self._lifetime
        self._recipients.add(recipient)
        if identifier != self._identifier or offset >= len(self._data):
            offset = 0
        head = CHUNK.pack(recipient, self._identifier, self._index, len(self._data), offset)
        return head, memoryview(self._data)[offset : offset + self._sizes.chunk]

    def keep_log(self, now: float) -> None:
        """Note that a receiver is still catching up."""
        self._expiry = now + self._lifetime

    def note_progress(self, node: int, report: Report) -> None:
        """Release the snapshot when its last receiver is ready. A later one, perhaps with new code, then has less to apply."""
        if node in self._recipients and report.flags & READY and report.commit >= self._index:
            self._recipients.remove(node)
            if not self._recipients:
                self.release()

    def trim_log(self, written: int) -> None:
        """Drop old entries. Within the larger limit, keep those that a receiver needs, and those not ``written`` to disk."""
        log = self._log
        log.trim(self._sizes.log, min(written, self._index if self._data else log.commit))
        log.trim(self._sizes.log_during_transfer, log.commit)
        if log.base > self._index:
            self.release()

    def expire(self, now: float) -> None:
        if now >= self._expiry:
            self.release()

    def release(self) -> None:
        self._data = b""
        self._recipients.clear()

    def _take(self, now: float) -> bool:
        if now < self._failed_until:
            return False
        try:
            data = self._log.snapshot()
            if len(data) > SNAPSHOT_LIMIT:
                raise ValueError(f"the snapshot has {len(data)} bytes, expected at most {SNAPSHOT_LIMIT}")
        except Exception:
            # Keep running: stopping would also stop each successive leader, and lose the state.
            logger.exception("cannot take a snapshot, so other replicas cannot recover")
            self._failed_until = now + self._lifetime
            return False
        self._data, self._index, self._volume = data, self._log.commit, self._log.volume
        self._identifier += 1
        return True


class Transfer:
    """The part of the leader's snapshot and log that a follower has received so far.

    It is installed atomically. Until then the follower's old log must stay intact, since it may hold the only surviving copy of a
    confirmed entry.
    """

    def __init__(self, leader: int, history: int, sizes: Sizes) -> None:
        self.source = leader, history
        self.epoch = 0
        self.target = 0
        """The log index at which the transfer is complete. It covers the log that the leader had when its epoch began."""
        self.last = -1
        """The last index held, or -1 if a snapshot is required."""
        self.entries: list[bytes] = []
        self.snapshot = bytearray()
        self.snapshot_index = 0
        self.asked_at: float | None = None
        self._sizes = sizes
        self._identifier = self._size = self._requested = self._stride = 0

    def begin_epoch(self, epoch: int, target: int, last: int) -> None:
        """Resume after ``last`` in a new epoch. Entries may differ between epochs, but a snapshot is confirmed and so is kept."""
        self.epoch, self.target = epoch, target
        self.last = self.snapshot_index if self.has_snapshot else last
        self.entries = []
        self.retry()

    @property
    def has_snapshot(self) -> bool:
        return 0 < self._size == len(self.snapshot)

    @property
    def complete(self) -> bool:
        return self.last >= self.target

    def retry(self) -> None:
        """Consider all outstanding requests lost."""
        self.asked_at = None
        self._requested = len(self.snapshot)

    def requests(self, now: float) -> list[bytes]:
        """Return the fetch requests to send now."""
        if len(self.snapshot) < self._size:
            offsets = range(self._requested, min(self._size, len(self.snapshot) + self._sizes.window), self._stride)
            self._requested += len(offsets) * self._stride
            requests = [FETCH.pack(self.last, self._identifier, offset) for offset in offsets]
        else:
            requests = [FETCH.pack(self.last, 0, 0)] if self.asked_at is None else []
        if self.asked_at is None:
            self.asked_at = now
        return requests

    def add_entries(self, first: int, entries: list[bytes]) -> None:
        if 0 < first <= self.last + 1 < first + len(entries):
            self.entries += entries[self.last + 1 - first :]
            self.last = first + len(entries) - 1
            self.asked_at = None

    def add_chunk(self, identifier: int, index: int, size: int, offset: int, data: memoryview) -> None:
        """Add a chunk of the snapshot. Raises ValueError if its offset or size is invalid."""
        if not data or offset + len(data) > size or size > SNAPSHOT_LIMIT:
            raise ValueError(f"a chunk of {len(data)} bytes at offset {offset} of {size}")
        if identifier != self._identifier:
            if offset or index <= self.last:
                return
            self._identifier, self._size, self._stride, self._requested = identifier, size, len(data), len(data)
            self.snapshot, self.snapshot_index = bytearray(), index
            self.entries, self.last = [], -1
        if offset == len(self.snapshot):
            self.snapshot += data
            self._requested = max(self._requested, len(self.snapshot))
            self.asked_at = None
            if self.has_snapshot:
                self.last = index


class Backlog:
    """The entries of the current epoch that arrived beyond a gap. Without them, a follower could not catch up under load."""

    def __init__(self, sizes: Sizes) -> None:
        self._entries: dict[int, bytes] = {}
        self._limit = self._room = sizes.log_during_transfer

    def keep(self, first: int, entries: list[bytes]) -> None:
        """Buffer entries up to the size limit. Any that do not fit are fetched later."""
        for index, entry in enumerate(entries, first):
            if index not in self._entries and self._room > 0:
                self._entries[index] = entry
                self._room -= len(entry) + 2 * ENTRY_OVERHEAD

    def take(self, last: int) -> list[bytes]:
        """Remove and return the consecutive entries after ``last``."""
        entries: list[bytes] = []
        while (entry := self._entries.pop(last + 1 + len(entries), None)) is not None:
            entries.append(entry)
            self._room += len(entry) + 2 * ENTRY_OVERHEAD
        return entries

    def clear(self) -> None:
        self._entries.clear()
        self._room = self._limit
