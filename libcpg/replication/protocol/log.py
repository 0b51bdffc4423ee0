"""The log, the state machine that it drives, and the last results of each replica's commands."""

from __future__ import annotations

import logging
import struct
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from io import SEEK_END, BytesIO
from itertools import islice, pairwise
from typing import Any, Final, NamedTuple
from zlib import crc32

from libcpg.replication.compiling import mypyc_attr
from libcpg.replication.protocol.digests import Digests
from libcpg.replication.protocol.machine import StateMachine
from libcpg.replication.protocol.results import PICKLE_REFUSED, comparable, is_pickle
from libcpg.replication.protocol.wire import ENTRY, command_bounds, pack_list, unpack_list

logger: Final = logging.getLogger("libcpg.replication")

ENTRY_OVERHEAD: Final = 48
"""The memory overhead of a log entry in bytes."""
_NO_NODE: Final = 0
COVER_ENTRIES: Final = ENTRY.pack(_NO_NODE, 0, 0) + pack_list([])
"""From this entry on, the full digest covers entries as well as results. Before it, as in formats 1 and 2, only the results."""
_COVERED: Final = ENTRY.pack(_NO_NODE, 0, 0) + pack_list([b""])
"""Marks a later snapshot, in its list of sessions."""
CHAIN_ENTRIES: Final = ENTRY.pack(_NO_NODE, 0, 1) + pack_list([])
"""From this entry on, the entry digest is a running checksum. It follows COVER_ENTRIES.

A later snapshot has it in its list of sessions, followed by entry digests.
"""
_STRICT: Final = ENTRY.pack(_NO_NODE, 0, 2) + pack_list([])
"""Marks the snapshot of a strict service, at the end of its list of sessions."""
MAKE_STRICT: Final = b"\0libcpg.replication\0make_strict\0\xd1\x5e\x8c\x07"
"""The command that makes a service strict after its entry. The state machine does not see it."""
_SNAPSHOT: Final = struct.Struct("<IQ")
"""A snapshot's header: the full digest and the size of the session list. That list and the state machine's data follow."""

CommandPosition = tuple[int, int]
"""The index of an entry, and the offset of a command in it."""


@mypyc_attr(native_class=False)
class Failure(bytes):
    """The text of an exception, in place of a result."""


def _is_host_fault(error: Exception) -> bool:
    """Return whether an exception of ``apply`` may be due to this host, rather than to the command."""
    if isinstance(error, OSError):
        return error.errno is not None  # Without one, the application has raised it.
    return isinstance(error, MemoryError)  # Not RecursionError, for which another Python version may raise something else.


class Session(NamedTuple):
    """The latest applied batch of one replica. A replica has one batch in flight, so this suffices to detect retries."""

    incarnation: int
    number: int
    results: list[bytes]


def _from(entries: deque[bytes], start: int) -> Iterable[bytes]:
    """Return the entries from an index on, without walking through a long log to reach its last few."""
    count = max(len(entries) - start, 0)
    return list(islice(reversed(entries), count))[::-1] if count < start else islice(entries, start, None)


def _snapshot_after(head: bytes, machine: Any) -> bytes:
    """Return ``head`` and then the machine's snapshot, which is moved in place. Joining them would need a second copy."""
    if (state := machine.snapshot()) is None:
        raise TypeError("snapshot() must return bytes, got None")
    body = BytesIO(state)
    del state  # BytesIO copies only a buffer that is shared.
    size = body.seek(0, SEEK_END)
    body.write(head)
    with body.getbuffer() as view:
        view[len(head) :] = view[:size]
        view[: len(head)] = head
    return body.getvalue()


class Log:
    """The entries after index ``base``, up to ``last``. Those up to ``commit`` have been applied."""

    def __init__(self, machine: StateMachine, *, strict: bool | None = None) -> None:
        self.chosen_strict = strict
        """This replica's ``strict_results``."""
        self.is_strict_service = False
        """Whether the full digest covers the ``comparable`` results, and pickles are refused. This is part of the state."""
        self._makes_strict = False
        self.has_returned_pickle = False
        """Whether ``apply`` has returned a pickle in this process, while the service was not strict."""
        self.base = self.commit = self.last = 0
        self.full_digests = Digests()
        """The checksums of the entries and their results, up to ``commit``."""
        self.entry_digests = Digests()
        """The checksums of the entries alone."""
        self.chains_entries = False
        """Whether CHAIN_ENTRIES has been applied."""
        self._host_faults = 0
        """The number of commands in the current entry that this host could not execute."""
        self.on_failure: Callable[[CommandPosition, Exception], object] = lambda position, error: None
        """Called with each exception of ``apply``."""
        self.sessions: dict[int, Session] = {}
        self._machine: Any = machine  # Compiled code would otherwise check the types of its results.
        self._applied: deque[bytes] = deque()
        self.applied_bytes = 0
        self.volume = 0
        """The total size of all entries that this replica has ever applied."""
        self._pending: deque[bytes] = deque()

    @property
    def strict(self) -> bool:
        """Whether this replica counts the results as part of the log."""
        return self.is_strict_service if self.chosen_strict is None else self.chosen_strict

    def make_strict(self) -> None:
        """Make the service strict from ``commit`` on. Earlier results are forgotten, since their encodings may have differed."""
        self.is_strict_service = self.chains_entries = True
        self.sessions[_NO_NODE] = Session(0, 2, [])
        self.full_digests = Digests(self.commit, [self.entry_digests.latest])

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

    def discard_uncommitted(self) -> None:
        self._pending.clear()
        self.last = self.commit

    def apply_up_to(self, index: int) -> None:
        while self.commit < index:
            entry = self._pending.popleft()
            node, incarnation, number = ENTRY.unpack_from(entry)
            self._host_faults, self._makes_strict = 0, False
            # An empty command is a read barrier, or has been withdrawn.
            bounds = command_bounds(entry, ENTRY.size)
            results = [self._apply(entry[start:end], start) if start < end else b"" for start, end in pairwise(bounds)]
            self.sessions[node] = Session(incarnation, number, results)
            if entry == CHAIN_ENTRIES:
                self.chains_entries = True
            self.full_digests.append(self._next_full_digest(entry, results))
            self.entry_digests.append(self._next_entry_digest(entry))
            self.commit += 1
            if self._makes_strict and not self.is_strict_service:
                self.make_strict()
            self._applied.append(entry)
            self.applied_bytes += len(entry) + ENTRY_OVERHEAD
            self.volume += len(entry)

    def trim(self, size_limit: int, up_to: int) -> None:
        """Drop the oldest applied entries until ``size_limit`` bytes remain, but none after index ``up_to``."""
        while self.applied_bytes > size_limit and self.base < up_to:
            self.applied_bytes -= len(self._applied.popleft()) + ENTRY_OVERHEAD
            self.base += 1

    def snapshot(self, *, with_window: bool = False) -> bytes:
        """Return the state as of ``commit``, and ``with_window`` also the earlier entry digests."""
        sessions = pack_list(
            [
                ENTRY.pack(node, incarnation, number) + pack_list([bytes([type(each) is Failure]) + each for each in results])
                for node, (incarnation, number, results) in self.sessions.items()
                if node != _NO_NODE
            ]
            + self._snapshot_marks(with_window)
            + [_STRICT] * self.is_strict_service
        )
        return _snapshot_after(_SNAPSHOT.pack(self.full_digests.latest, len(sessions)) + sessions, self._machine)

    def restore(self, index: int, snapshot: bytearray, digests: Sequence[int] = ()) -> None:
        """Replace everything with a snapshot taken at ``index``. Empties ``snapshot``, to halve the peak memory."""
        digest, size = _SNAPSHOT.unpack_from(snapshot)
        self.full_digests = Digests(index, digests or [digest])
        with memoryview(snapshot)[_SNAPSHOT.size :] as view:
            sessions, state = bytes(view[:size]), bytes(view[size:])
        snapshot.clear()
        self._restore_sessions(index, sessions)
        self._applied.clear()
        self._pending.clear()
        self.applied_bytes = 0
        self.base = self.commit = self.last = index
        self._machine.restore(state)

    def _snapshot_marks(self, with_window: bool) -> list[bytes]:
        # Only this replica reads a snapshot with a window, and it has no use for entry digests while it is strict.
        needs_window = with_window and self.covers_entries and not self.strict
        if self.chains_entries or needs_window:
            mark = CHAIN_ENTRIES if self.chains_entries else COVER_ENTRIES
            digests = self.entry_digests.window() if with_window else [self.entry_digests.latest]
            return [mark + struct.pack(f"<{len(digests)}I", *digests)]
        return [_COVERED] if self.covers_entries else []

    def _restore_sessions(self, index: int, sessions: bytes) -> None:
        self.sessions, self.chains_entries, self.is_strict_service = {}, False, False
        digests: list[int] = []
        for session in unpack_list(sessions):
            self.is_strict_service |= session == _STRICT
            node, incarnation, number = ENTRY.unpack_from(session)
            if session.startswith((COVER_ENTRIES, CHAIN_ENTRIES)):
                self.chains_entries = session.startswith(CHAIN_ENTRIES)
                digests = [digest for (digest,) in struct.iter_unpack("<I", session[len(CHAIN_ENTRIES) :])]
                results = []
            else:
                results = [Failure(each[1:]) if each[0] else each[1:] for each in unpack_list(session, ENTRY.size) if each]
            self.sessions[node] = Session(incarnation, number, results)
        self.entry_digests = Digests(index, digests or [self._digest_of_sessions()])

    def _next_full_digest(self, entry: bytes, results: list[bytes]) -> int:
        outcomes = [b"!" if type(result) is Failure else result for result in results]
        digest = crc32(b"\0".join(map(comparable, outcomes) if self.is_strict_service else outcomes), self.full_digests.latest)
        return crc32(entry, digest) if self.covers_entries else digest

    def _next_entry_digest(self, entry: bytes) -> int:
        if not self.chains_entries:
            return self._digest_of_sessions()
        # A replica that alone could not execute a command has not applied the same entry as the others.
        return crc32(entry, self.entry_digests.latest ^ self._host_faults)

    def _digest_of_sessions(self) -> int:
        """Identify the log by each replica's last batch, which is all that snapshots up to 1.0.0rc9 tell of their entries."""
        digest = 0
        for node, (incarnation, number, _) in sorted(self.sessions.items()):
            digest = crc32(ENTRY.pack(node, incarnation, number), digest)
        return digest

    def _apply(self, command: bytes, offset: int) -> bytes:
        if command == MAKE_STRICT:
            self._makes_strict = True
            return b""
        try:
            result = self._machine.apply(command)
            if not isinstance(result, bytes):
                raise TypeError(f"apply() must return bytes, got {type(result).__name__}")
        except Exception as error:
            # Report a failure rather than stopping: otherwise one bad command would stop every replica and lose the state.
            logger.debug("apply() raised an exception", exc_info=True)
            self.on_failure((self.commit + 1, offset), error)
            if _is_host_fault(error):
                self._host_faults += 1
            text = type(error).__name__
            with suppress(Exception):
                text += f": {error}"
            return Failure(text.encode(errors="replace"))
        if self.is_strict_service:
            return Failure(PICKLE_REFUSED) if is_pickle(result) else result
        self.has_returned_pickle = self.has_returned_pickle or is_pickle(result)
        return result
