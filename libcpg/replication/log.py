"""The log, the state machine that it drives, and the last results of each replica's commands."""

from __future__ import annotations

import logging
import struct
from array import array
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final, NamedTuple, Protocol
from zlib import crc32

from libcpg.replication.wire import ENTRY, pack_list, unpack_list

logger: Final = logging.getLogger("libcpg.replication")

ENTRY_OVERHEAD: Final = 48
"""The memory overhead of a log entry in bytes."""
DIGEST_WINDOW: Final = 65536
"""For how many of the last entries the digest is kept, at least."""
_NO_NODE: Final = 0
COVER_ENTRIES: Final = ENTRY.pack(_NO_NODE, 0, 0) + pack_list([])
"""From this entry on, the digest covers the entries as well as their results. Versions up to 1.0.0rc6 cover only the results."""
_COVERED: Final = ENTRY.pack(_NO_NODE, 0, 0) + pack_list([b""])
"""Marks a later snapshot, in its list of sessions. Those versions fail to decode it, rather than continue with another digest."""
_SNAPSHOT: Final = struct.Struct("<IQ")
"""A snapshot's header: the digest and the size of the session list. That list and the state machine's data follow."""


class StateMachine(Protocol):
    """The replicated part of an application. Only one of its methods runs at a time."""

    def apply(self, command: bytes, /) -> bytes:
        """Execute a confirmed command and return its result.

        Both effect and result must depend only on the state and the command: no clocks, random numbers, I/O or set order. An
        exception becomes the submitter's CommandFailed and undoes nothing, so validate first. A replica whose results differ from
        a majority's stops, such as one that alone raises MemoryError.
        """

    def snapshot(self) -> bytes:
        """Return the whole state."""

    def restore(self, snapshot: bytes, /) -> None:
        """Replace the whole state with another replica's snapshot. An exception stops this replica."""


class Failure(bytes):
    """The text of an exception, in place of a result."""


class Session(NamedTuple):
    """The latest applied batch of one replica. A replica has one batch in flight, so this suffices to detect retries."""

    incarnation: int
    number: int
    results: list[bytes]


def _from(entries: deque[bytes], start: int) -> Iterable[bytes]:
    """Return the entries from an index on, without walking through a long log to reach its last few."""
    count = max(len(entries) - start, 0)
    return list(islice(reversed(entries), count))[::-1] if count < start else islice(entries, start, None)


class Log:
    """The entries after index ``base``, up to ``last``. Those up to ``commit`` have been applied."""

    def __init__(self, machine: StateMachine) -> None:
        self.base = self.commit = self.last = 0
        self.digest = 0
        self._digests = array("I", [0])
        """The digests at the last indexes up to ``commit``."""
        self.sessions: dict[int, Session] = {}
        self._machine = machine
        self._applied: deque[bytes] = deque()
        self.applied_bytes = 0
        self.volume = 0
        """The total size of all entries that this replica has ever applied."""
        self._pending: deque[bytes] = deque()

    def append(self, entry: bytes) -> None:
        self._pending.append(entry)
        self.last += 1

    def contains(self, node: int, incarnation: int, number: int) -> bool:
        """Return whether this batch has been appended before."""
        session = self.sessions.get(node)
        if session is not None and session.incarnation == incarnation and session.number >= number:
            return True
        return any(ENTRY.unpack_from(entry) == (node, incarnation, number) for entry in self._pending)

    def after(self, index: int, size_limit: int) -> list[bytes]:
        """Return the entries after ``index`` (at least ``base``) that fit into ``size_limit`` bytes, but at least one."""
        entries: list[bytes] = []
        start = index - self.base
        for part in (self._applied, self._pending):
            for entry in _from(part, start):
                size_limit -= len(entry) + 4
                if size_limit < 0 and entries:
                    return entries
                entries.append(entry)
            start = max(start - len(part), 0)
        return entries

    @property
    def pending(self) -> list[bytes]:
        """The entries after ``commit``."""
        return list(self._pending)

    @property
    def covers_entries(self) -> bool:
        """Whether COVER_ENTRIES has been applied."""
        return _NO_NODE in self.sessions

    @property
    def digests(self) -> Sequence[int]:
        """A copy of the digests at the last indexes up to ``commit``."""
        return self._digests[-DIGEST_WINDOW:]

    def digest_at(self, index: int) -> int | None:
        """Return the digest as of an index; None if that is not applied yet, or too old."""
        age = self.commit - index
        return self._digests[-1 - age] if 0 <= age < len(self._digests) else None

    def discard_uncommitted(self) -> None:
        self._pending.clear()
        self.last = self.commit

    def apply_up_to(self, index: int) -> None:
        while self.commit < index:
            entry = self._pending.popleft()
            node, incarnation, number = ENTRY.unpack_from(entry)
            # An empty command is a read barrier, or has been withdrawn.
            results = [self._apply(command) if command else b"" for command in unpack_list(entry, ENTRY.size)]
            self.sessions[node] = Session(incarnation, number, results)
            self.digest = crc32(b"\0".join([b"!" if type(result) is Failure else result for result in results]), self.digest)
            if self.covers_entries:
                self.digest = crc32(entry, self.digest)
            self._digests.append(self.digest)
            if len(self._digests) > 2 * DIGEST_WINDOW:
                del self._digests[:DIGEST_WINDOW]
            self.commit += 1
            self._applied.append(entry)
            self.applied_bytes += len(entry) + ENTRY_OVERHEAD
            self.volume += len(entry)

    def trim(self, size_limit: int, up_to: int) -> None:
        """Drop the oldest applied entries until ``size_limit`` bytes remain, but none after index ``up_to``."""
        while self.applied_bytes > size_limit and self.base < up_to:
            self.applied_bytes -= len(self._applied.popleft()) + ENTRY_OVERHEAD
            self.base += 1

    def snapshot(self) -> bytes:
        """Return the state as of ``commit``."""
        sessions = pack_list(
            [
                ENTRY.pack(node, incarnation, number) + pack_list([bytes([type(each) is Failure]) + each for each in results])
                for node, (incarnation, number, results) in self.sessions.items()
                if node != _NO_NODE
            ]
            + [_COVERED] * self.covers_entries
        )
        return b"".join([_SNAPSHOT.pack(self.digest, len(sessions)), sessions, self._machine.snapshot()])

    def restore(self, index: int, snapshot: bytearray, digests: Sequence[int] = ()) -> None:
        """Replace everything with a snapshot taken at ``index``. Empties ``snapshot``, to halve the peak memory."""
        self.digest, size = _SNAPSHOT.unpack_from(snapshot)
        self._digests = array("I", digests or [self.digest])
        with memoryview(snapshot)[_SNAPSHOT.size :] as view:
            sessions, state = bytes(view[:size]), bytes(view[size:])
        snapshot.clear()
        self.sessions = {}
        for session in unpack_list(sessions):
            node, incarnation, number = ENTRY.unpack_from(session)
            results = [Failure(each[1:]) if each[0] else each[1:] for each in unpack_list(session, ENTRY.size) if each]
            self.sessions[node] = Session(incarnation, number, results)
        self._applied.clear()
        self._pending.clear()
        self.applied_bytes = 0
        self.base = self.commit = self.last = index
        self._machine.restore(state)

    def _apply(self, command: bytes) -> bytes:
        try:
            result = self._machine.apply(command)
            if not isinstance(result, bytes):
                raise TypeError(f"apply() must return bytes, got {type(result).__name__}")
        except Exception as error:
            # Report a failure rather than stopping: otherwise one bad command would stop every replica and lose the state.
            logger.debug("apply() raised an exception", exc_info=True)
            text = type(error).__name__
            with suppress(Exception):
                text += f": {error}"
            return Failure(text.encode(errors="replace"))
        return result
