"""A replica's state directory: its last promise, a snapshot, and the log entries since.

Each row of the database is a ``Record`` without its snapshot. Its entries replace those of earlier rows from ``first`` on.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Collection
from contextlib import closing, suppress
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple
from urllib.parse import quote

from coroipc.errors import BadOperation
from libcpg.replication.journal import Record, Vote
from libcpg.replication.log import Log, logger
from libcpg.replication.storage_v1 import EarlierFiles, sync_directory
from libcpg.replication.wire import pack_list, unpack_list
from libcpg.session import Group, group_name

VERSION: Final = 4
"""Differs from version 3 only in that the log and the snapshot may have ``log.CHAIN_ENTRIES`` and entry digests."""
STRICT_VERSION: Final = 5
"""Version 4, for a service that is marked as strict. Only such a service uses it, so that any other can return to 1.3.0."""
_VERSIONS: Final = range(VERSION, STRICT_VERSION + 1)
_ROW: Final = struct.Struct("<5Q?")
"""The first item of a row: the Vote, the commit index, the index of the first entry, and ``used``.

The record's digests fill the rest of that item; a row of version 2 has none, and is otherwise the same. The two replica lists of
``_Row`` are the next items, and the entries follow.
"""
_REPLAY_DIFFERS: Final = (
    "replaying the log has not given the recorded results. The log is kept until other replicas supply the state. If they cannot "
    "and apply() is unchanged, call force_recovery() on one replica while all are running: that keeps every confirmed command. "
    "If apply() has changed, start the previous version of the application instead, and close it cleanly"
)


class _Row(NamedTuple):
    record: Record
    used: bool
    voted_with: tuple[int, ...]
    """The replica list under which the promise was made."""
    logged_with: tuple[int, ...]
    """The replica list under which the log was written."""

    def encode(self) -> bytes:
        record = self.record
        digests, *lists = (struct.pack(f"<{len(each)}I", *each) for each in (record.digests, self.voted_with, self.logged_with))
        return pack_list([_ROW.pack(*record.vote, record.commit, record.first, self.used) + digests, *lists, *record.entries])

    @classmethod
    def decode(cls, data: bytes) -> _Row:
        head, voted, logged, *entries = unpack_list(data)
        *vote, commit, first, used = _ROW.unpack_from(head)
        digests, *lists = (struct.unpack(f"<{len(each) // 4}I", each) for each in (head[_ROW.size :], voted, logged))
        return cls(Record(Vote(*vote), commit, first, entries, digests=digests), used, *lists)


def _successor(record: Record) -> Record:
    """Return a record that changes nothing if it follows this one."""
    return Record(record.vote, record.commit, record.first + len(record.entries), [], digests=record.digests[-1:])


def write_backup(path: Path, record: Record, replicas: Collection[int]) -> None:
    """Write a database with a record's snapshot. It takes the place of ``path`` only once it is complete. Raises OSError."""
    from libcpg.replication.database import Database

    nodes = tuple(sorted(replicas))
    with TemporaryDirectory(prefix=f".{path.name}.", dir=path.parent) as folder:
        with closing(Database(Path(folder, "copy"), _VERSIONS)) as database:
            database.raise_version(STRICT_VERSION if record.is_strict_service else VERSION)
            database.replace(record.snapshot or b"", _Row(record, True, nodes, nodes).encode())
            database.merge_log()
        os.replace(Path(folder, "copy"), path)
    sync_directory(path.parent)


class StateDirectory:
    """The files of one replica. Several groups and nodes may share a directory. Methods raise OSError."""

    def __init__(self, directory: str | os.PathLike[str], group: Group, node: int, replicas: Collection[int]) -> None:
        """Open or create the files, and upgrade those of an earlier format. Raises NotSupported for a later one."""
        name = quote(group_name(group), safe="")
        stem = f"{name if len(name) <= 200 else sha256(name.encode()).hexdigest()}.{node}"
        folder = Path(directory).absolute()
        for created in reversed([each for each in (folder, *folder.parents) if not each.exists()]):
            created.mkdir(0o700 if created == folder else 0o777, exist_ok=True)
            sync_directory(created.parent)
        self._replicas = tuple(sorted(replicas))
        self.former_replicas: tuple[int, ...] = ()
        """The replica list that the state belongs to, if the list has changed and the state is complete."""
        self.replay_differs = False
        """Whether ``load`` has computed other results than the recorded ones, and no snapshot has replaced them since."""
        earlier = EarlierFiles(folder, stem, VERSION)
        self._snapshot, self._rows = self._open(folder / f"{stem}.db")
        if earlier.version == 1 or not self._rows:
            self._begin(earlier)
        elif self._database.lost_writes:
            self._mark_stale("has lost its last writes")
        elif not earlier.exists and self._rows[-1].record.vote.history:  # The ledger is synced before the first vote.
            self._mark_stale("is a backup")
        self._earlier: EarlierFiles | None = earlier
        last = self._rows[-1]
        self.used = last.used
        """Whether the replica has taken part in the service before."""
        self._stored = _successor(last.record)
        self._vote = self._under_this_list(last)
        if not self.former_replicas:
            self._stored = self._stored._replace(vote=self._vote)

    @property
    def epoch(self) -> int:
        """The highest epoch promised."""
        return self._stored.vote.promised

    @property
    def stored_bytes(self) -> tuple[int, int]:
        """Before ``load``: the size of the snapshot, and that of the rows after it."""
        return len(self._snapshot), sum(row.record.size for row in self._rows)

    def _open(self, path: Path) -> tuple[bytearray, list[_Row]]:
        from libcpg.replication.database import SUFFIXES, Damaged, Database  # Only replicas with a directory need SQLite.

        try:
            self._database, snapshot, rows = Database.load(path, _VERSIONS)
        except Damaged as error:
            logger.error("this replica has lost its state and its epoch, and keeps the file as %s.damaged: %s", path.name, error)
            for suffix in SUFFIXES:
                with suppress(FileNotFoundError):
                    os.replace(f"{path}{suffix}", f"{path}.damaged{suffix}")
            self._database = Database(path, _VERSIONS)
            return bytearray(), []
        return snapshot, list(map(_Row.decode, rows))

    def _begin(self, earlier: EarlierFiles) -> None:
        """Start the database, from the files of version 1 if there are any."""
        record = earlier.read(self._replicas)
        used = record is not None or (earlier.exists and earlier.version != 1)
        row = _Row(record or Record(Vote(0, 0, 0), 0, 1, []), used, self._replicas, self._replicas)
        self._database.replace(row.record.snapshot or b"", row.encode())
        self._snapshot, self._rows = bytearray(row.record.snapshot or b""), [row]

    def _mark_stale(self, reason: str) -> None:
        logger.error(
            "this replica's database %s, so it does not count until it fetches the state or a recovery is forced", reason
        )
        last = self._rows[-1]
        record = _successor(last.record)._replace(vote=last.record.vote._replace(history=0))
        self._rows.append(last._replace(record=record, used=True))
        self._database.append(self._rows[-1].encode())

    def _under_this_list(self, last: _Row) -> Vote:
        """Return the vote with which the replica starts. Its history is 0 unless it has followed it with the present list."""
        vote = last.record.vote
        if last.logged_with == last.voted_with == self._replicas:
            return vote
        # After a promise under a third list, that list's replicas may have gone on from this state.
        if vote.history and vote.log_epoch and last.logged_with != self._replicas:
            self.former_replicas = last.logged_with if last.voted_with in (last.logged_with, self._replicas) else ()
        return vote._replace(history=0)

    def load(self, log: Log) -> tuple[int, int, int]:
        """Restore the state, once. Return the promised epoch, the history and the log epoch.

        The history is 0 if the state may be stale, or if the replay differs. In the latter case, a change of the list raises
        BadOperation.
        """
        rows, self._rows = self._rows, []
        if self._snapshot:
            base, entries = rows[0].record.commit, list[bytes]()
            for record in (row.record for row in rows):
                entries[record.first - base - 1 :] = record.entries
            log.restore(base, self._snapshot, rows[0].record.digests)
            for entry in entries:
                log.append(entry)
            log.apply_up_to(rows[-1].record.commit)
            recorded = self._stored.digests
            self.replay_differs = bool(recorded) and recorded[-1] != log.full_digests.latest
        if not self.replay_differs:
            return self._vote
        if self.former_replicas:
            raise BadOperation(f"go back to the list of replicas {list(self.former_replicas)}: {_REPLAY_DIFFERS}")
        logger.error(_REPLAY_DIFFERS)
        return self._vote._replace(history=0)

    def write(self, record: Record) -> None:
        """Store a record, and sync it if it needs that. This blocks; it may run in any thread, one call at a time."""
        self._database.check_files()
        if self._earlier is not None:  # Until the first vote, the import can be repeated, such as with a corrected list.
            self._earlier.retire()
            self._earlier = None
        if record.is_strict_service:
            self._database.raise_version(STRICT_VERSION)
        if self.replay_differs and record.snapshot is None:  # Only the promise is new, so the previous code can still resume.
            record = self._stored._replace(vote=self._stored.vote._replace(promised=record.vote.promised))
        former = () if record.snapshot and record.vote.history else self.former_replicas
        if former:  # The state remains complete as of the former list, until the new list's leader replaces it.
            record = record._replace(vote=record.vote._replace(history=self._stored.vote.history))
        used = self.used or bool(record.vote.log_epoch)
        row = _Row(record, used, self._replicas, former or self._replicas)
        if record.snapshot is not None:
            self._database.replace(record.snapshot, row.encode())
            self.replay_differs = False
        elif (part := record.part) is not None:
            first_row = None if part.start else row._replace(record=part.state).encode()
            self._database.append_with_part(row.encode(), part.data, first_row, is_last=part.is_last)
        elif record.needs_sync:
            self._database.append(row.encode())
        else:
            self._database.append_unsynced(row.encode())
        self._stored = _successor(record)
        self.used, self.former_replicas = used, former

    def promise(self, epoch: int) -> None:
        """Store a promise, and nothing else."""
        self.write(self._stored._replace(vote=self._stored.vote._replace(promised=epoch)))

    def save(self, log: Log, promised: int, history: int, log_epoch: int) -> None:
        """Store the whole state, in place of everything stored before."""
        self.write(Record.of_state(Vote(promised, history, log_epoch), log))

    def close(self) -> None:
        """Close the files. Everything that was written is already on disk."""
        self._database.close()
