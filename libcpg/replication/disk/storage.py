"""A replica's state directory: its last promise, a snapshot, and the log entries since."""

from __future__ import annotations

import os
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import Final

from coroipc.errors import BadOperation
from libcpg.replication.disk.file_names import has_own_files, looks_like_backup, service_name, set_aside, traces
from libcpg.replication.disk.replay import ReplayFailure, replay
from libcpg.replication.disk.rows import STRICT_VERSION, VERSION, VERSIONS, Row
from libcpg.replication.disk.storage_v1 import EarlierFiles, sync_directory
from libcpg.replication.disk.volumes import check_mounted
from libcpg.replication.disk.write_ahead_log import is_stray, stored_stamp
from libcpg.replication.protocol.journal import Record, Vote
from libcpg.replication.protocol.log import Log, logger
from libcpg.replication.protocol.wire import Origin
from libcpg.session import Group, group_name

_REPLAY_DIFFERS: Final = (
    "replaying the log has not given the recorded results. The log is kept until other replicas supply the state. If apply() or "
    "anything that it uses has changed, start the previous version of the application, and close it cleanly. If only its results "
    "vary, call force_recovery() on one replica while all are running. That accepts the replay, so a confirmed command that has "
    "had another effect this time is lost"
)


def _successor(record: Record) -> Record:
    """Return a record that changes nothing if it follows this one."""
    return Record(record.vote, record.commit, record.first + len(record.entries), [], digests=record.digests[-1:])


class StateDirectory:
    """The files of one replica. Several groups and nodes may share a directory. Methods raise OSError."""

    def __init__(self, directory: str | os.PathLike[str], group: Group, node: int, replicas: Collection[int]) -> None:
        """Open or create the files, and upgrade those of an earlier format. Raises NotSupported for a later one."""
        service, folder = service_name(group_name(group)), Path(directory).absolute()
        check_mounted(folder)
        for created in reversed([each for each in (folder, *folder.parents) if not each.exists()]):
            created.mkdir(0o700 if created == folder else 0o777, exist_ok=True)
            sync_directory(created.parent)
        self._replicas = tuple(sorted(replicas))
        self.former_replicas: tuple[int, ...] = ()
        """The replica list that the state belongs to, if the list has changed and the state is complete."""
        self.replay_differs = False
        """Whether ``load`` has not reproduced the recorded results, and no snapshot has replaced them since."""
        self.replay_failure: ReplayFailure | None = None
        """Set if that is due to an exception."""
        earlier = EarlierFiles(folder, f"{service}.{node}", VERSION)
        self._open(folder, service, node, earlier)
        self._earlier, self._has_written = earlier, False
        self.has_small_tokens = earlier.has_small_tokens
        """Whether the service's fencing tokens are unscaled. ``write`` keeps this in the ledger, which outlasts the database."""
        last = self._rows[-1]
        self.find_traces = partial(traces, folder, service, node)
        """Returns the files that seem to have the service's state, although this replica cannot use them."""
        self.looks_like_backup = partial(looks_like_backup, folder)
        self.origin = last.origin
        """The Origin of the state."""
        self.used = last.used or bool(self.find_traces())
        """Whether anything shows that the service has run before."""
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

    def _open(self, folder: Path, service: str, node: int, earlier: EarlierFiles) -> None:
        """Open or create the database. One that may lack something which the replica has acknowledged is marked as stale."""
        from libcpg.replication.disk.database import SUFFIXES, Damaged, Database, Owner  # Only a directory needs SQLite.

        path, owner = folder / f"{service}.{node}.db", Owner(service, node)
        has_files, stamp = has_own_files(folder, path.stem), stored_stamp(path)
        if has_stray_log := is_stray(Path(f"{path}-wal"), stamp):
            name = set_aside(path, "stray", ["-wal"])
            logger.error("%s-wal was written for another copy of that database, and is kept as %s-wal", path, name)
        self._rows: list[Row] = []
        if path.name in os.listdir(folder):
            try:
                self._database, self._snapshot, rows = Database.load(path, VERSIONS)
                self._rows = list(map(Row.decode, rows))
            except Damaged as error:
                name = set_aside(path, "damaged", SUFFIXES)
                logger.error("this replica has lost its state and its epoch, and keeps the file as %s: %s", name, error)
        elif has_files and earlier.version != 1:
            logger.error("this replica has lost its state and its epoch, since %s is missing", path)
        is_loaded = bool(self._rows)
        if earlier.version == 1 or not is_loaded:
            record = earlier.read(self._replicas)
            used = record is not None or (has_files and earlier.version != 1)
            row = Row(record or Record(Vote(0, 0, 0), 0, 1, []), used, self._replicas, self._replicas)
            self._snapshot, self._rows = bytearray(row.record.snapshot or b""), [row]
            if is_loaded:
                self._database.replace(row.record.snapshot or b"", row.encode())
            else:
                self._database = Database.create(path, VERSIONS, row.record.snapshot or b"", row.encode())
        # The ledger is synced before the first vote, and only a backup has no stamp.
        elif (stamp is None or not earlier.exists) and ((vote := self._rows[-1].record.vote).history or vote.log_epoch):
            self._mark_stale("is a backup", Origin.BACKUP if stamp is None else Origin.COPY)
        # Version 2.0.0 does not take over a backup that it has restored.
        elif has_stray_log or self._database.owner not in (owner, Owner(service, 0), None):
            self._mark_stale("has been replaced by another")
        elif self._database.lost_writes:
            self._mark_stale("may have lost its last writes, according to the -serial file")
        self._database.take_over(owner)

    def _mark_stale(self, reason: str, origin: Origin = Origin.OWN) -> None:
        logger.error(
            "this replica's database %s, so it does not count until it fetches the state. "
            "A forced recovery can continue from it, but loses any confirmed commands that it lacks",
            reason,
        )
        last = self._rows[-1]
        record = _successor(last.record)._replace(vote=last.record.vote._replace(history=0))
        self._rows.append(last._replace(record=record, used=True, origin=max(origin, last.origin)))
        self._database.append(self._rows[-1].encode())

    def _under_this_list(self, last: Row) -> Vote:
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
        BadOperation. Also raises any exception of ``restore``. One of ``apply`` that the command did not raise before becomes
        the ``replay_failure``, and is raised only if no other replica could supply the state.
        """
        rows, self._rows = self._rows, []
        if self._snapshot:
            base, entries = rows[0].record.commit, list[bytes]()
            for record in (row.record for row in rows):
                entries[record.first - base - 1 :] = record.entries
            log.restore(base, self._snapshot, rows[0].record.digests)
            for entry in entries:
                log.append(entry)
            try:
                self.replay_differs = not replay(log, [row.record for row in rows])
            except Exception as error:
                if len(self._replicas) == 1 or self.former_replicas:
                    raise
                self.replay_differs = True
                self.replay_failure = ReplayFailure(error, self._stored.vote.history, self._stored.commit)
        if not self.replay_differs:
            return self._vote
        if self.former_replicas:
            raise BadOperation(f"go back to the list of replicas {list(self.former_replicas)}: {_REPLAY_DIFFERS}")
        if self.replay_failure is None:
            logger.error(_REPLAY_DIFFERS)
        return self._vote._replace(history=0)

    def write(self, record: Record) -> None:
        """Store a record, and sync it if it needs that. This blocks; it may run in any thread, one call at a time."""
        self._database.check_files()
        # Until the first vote, the import can be repeated, such as with a corrected list.
        if not self._has_written or self.has_small_tokens != self._earlier.has_small_tokens:
            self._earlier.retire(has_small_tokens=self.has_small_tokens)
            self._has_written = True
        if record.is_strict_service:
            self._database.raise_version(STRICT_VERSION)
        if self.replay_differs and record.snapshot is None:  # Only the promise is new, so the previous code can still resume.
            record = self._stored._replace(vote=self._stored.vote._replace(promised=record.vote.promised))
        former = () if record.snapshot and record.vote.history else self.former_replicas
        if former:  # The state remains complete as of the former list, until the new list's leader replaces it.
            record = record._replace(vote=record.vote._replace(history=self._stored.vote.history))
        used = self.used or bool(record.vote.log_epoch)
        origin = Origin.OWN if record.vote.history else self.origin
        row = Row(record, used, self._replicas, former or self._replicas, origin)
        if record.snapshot is not None:
            self._database.replace(record.snapshot, row.encode())
            self.replay_differs, self.replay_failure = False, None
        elif (part := record.part) is not None:
            if not part.start:
                self._database.prepare_compaction(len(part.state.snapshot or b""))
            first_row = None if part.start else row._replace(record=part.state).encode()
            self._database.append_with_part(row.encode(), part.data, first_row, is_last=part.is_last)
        elif record.needs_sync:
            self._database.append(row.encode())
        else:
            self._database.append_unsynced(row.encode())
        if record.vote.log_epoch and not self._stored.vote.log_epoch:  # Or a copy without the write-ahead log would look new.
            self._database.checkpoint()
        self._stored = _successor(record)
        self.used, self.former_replicas, self.origin = used, former, origin

    def promise(self, epoch: int) -> None:
        """Store a promise, and nothing else."""
        self.write(self._stored._replace(vote=self._stored.vote._replace(promised=epoch)))

    def save(self, log: Log, promised: int, history: int, log_epoch: int) -> None:
        """Store the whole state, in place of everything stored before."""
        self.write(Record.of_state(Vote(promised, history, log_epoch), log))

    def close(self) -> None:
        """Close the files. Everything that was written is already on disk."""
        self._database.close()
