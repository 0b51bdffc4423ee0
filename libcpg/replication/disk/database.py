"""An SQLite file with a snapshot and the rows appended since. Each write is one transaction, and is normally synced.

SQLite takes damage to its write-ahead log for the log's end, and silently drops the later transactions. So each synced one has a
serial number, which is copied to the file ``NAME-serial`` afterwards. That file is synced only once, before the database
records its owner: it may lag, but cannot lead or be missing.

A compaction fills a second pair of tables, which are never read until they take the place of the first.
We make the checkpoints ourselves, because each must be followed by a new stamp; see ``write_ahead_log``.

Other programs share the volume. After a failed write, a checkpoint shrinks the write-ahead log again. The database's own file
never shrinks, so a compaction starts only if it fits; the pages of one that fails nevertheless are reused for the rows.
"""

from __future__ import annotations

import ctypes
import errno
import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple
from zlib import crc32

from coroipc.errors import NotSupported
from coroipc.forking import detach_in_child
from libcpg.replication.disk.serial_file import SerialFile
from libcpg.replication.disk.storage_v1 import sync_directory
from libcpg.replication.disk.write_ahead_log import next_stamp

_PART: Final = 16 << 20
"""The size of a snapshot's parts in bytes. SQLite limits the size of a value."""
_PAGE: Final = 4096
_CHECKPOINT_BYTES: Final = 4 << 20
"""The estimated size of the write-ahead log at which it is copied into the file."""
_COLUMNS: Final = "id INTEGER PRIMARY KEY, serial INTEGER NOT NULL, checksum INTEGER NOT NULL, data BLOB NOT NULL"
_SCHEMA: Final = f"""
CREATE TABLE IF NOT EXISTS snapshot ({_COLUMNS});
CREATE TABLE IF NOT EXISTS journal ({_COLUMNS});
"""
_SETUP: Final = f"""
-- DROP TABLE has a statement journal, of about 1 MiB per GiB. SQLite would move it to a temporary directory, which may not exist.
PRAGMA temp_store = MEMORY;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
PRAGMA secure_delete = OFF;
PRAGMA wal_autocheckpoint = 0;
PRAGMA journal_size_limit = {8 << 20};
{_SCHEMA}
"""
_TABLES: Final = ("snapshot", "journal")
SUFFIXES: Final = ("-serial", "-wal", "-shm", "")
"""The endings of a database's file names."""
_ERRNOS: Final = {sqlite3.SQLITE_FULL: errno.ENOSPC, sqlite3.SQLITE_READONLY: errno.EROFS}


class Owner(NamedTuple):
    """The replica that last opened a file. Version 2.0.0 neither reads nor writes this."""

    service: str
    node: int
    """0 for a backup."""


class Damaged(OSError):
    """The file's contents are corrupt."""

    @property
    def is_database(self) -> bool:
        """Whether it at least begins like one."""
        return getattr(self.__cause__, "sqlite_errorcode", 0) != sqlite3.SQLITE_NOTADB


def write_file(path: Path, version: int, snapshot: bytes, row: bytes, owner: Owner | None = None) -> None:
    """Create and sync a database that is complete in one file. Raises OSError.

    It uses no locks and no shared mapping, which some file systems lack.
    """
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))  # SQLite gives its other files the same mode.
    with _errors(path), closing(sqlite3.connect(f"{path.as_uri()}?nolock=1", uri=True, isolation_level=None)) as connection:
        connection.executescript(f"PRAGMA journal_mode = OFF; BEGIN; PRAGMA user_version = {version}; {_SCHEMA}")
        for part in _parts(snapshot):
            _insert(connection, "snapshot", 1, part)
        _insert(connection, "journal", 1, row)
        if owner is not None:
            _set_owner(connection, owner)
        connection.execute("COMMIT")


def peek(path: Path) -> tuple[Owner | None, bytes]:
    """Return a database's owner and its last row, without its write-ahead log. Changes no file. Raises OSError."""
    with _errors(path), closing(sqlite3.connect(f"{path.as_uri()}?immutable=1", uri=True)) as connection:
        (row,) = connection.execute("SELECT data FROM journal ORDER BY id DESC LIMIT 1").fetchone() or (b"",)
        return _owner(connection), row if isinstance(row, bytes) else b""


class Database:
    """The connection to one file. Any thread may use it, one at a time. Methods raise OSError."""

    def __init__(self, path: Path, versions: range) -> None:
        """Open the file, with at least the first of the format ``versions``. Raises NotSupported beyond the last."""
        self._path = path
        self._serial_file = SerialFile(Path(f"{path}-serial"))
        self._log_bytes = 0
        self._has_failed = False
        """Whether a write has failed since the last snapshot was stored."""
        with _errors(self._path):
            self._connection = sqlite3.connect(
                f"{path.as_uri()}?mode=rw", uri=True, isolation_level=None, check_same_thread=False
            )
            detach_in_child(self, Database._abandon)
        with self._closed_on_failure():
            (found,) = self._connection.execute("PRAGMA user_version").fetchone()
            if found > versions[-1]:
                raise NotSupported(f"{path} has format version {found}, and this library reads up to {versions[-1]}")
            self._connection.executescript(_SETUP)
            self._version: int = found
            self.raise_version(versions[0])
            (self._serial,) = self._connection.execute("SELECT coalesce(max(serial), 0) FROM journal").fetchone()
            self.owner = _owner(self._connection)
            self._has_parts = _has_table(self._connection, "next_snapshot")
            """Whether the tables of an unfinished compaction may exist."""
        self._inodes = {name: os.stat(name).st_ino for name in (str(path), f"{path}-wal")}
        noted = self._serial_file.read()
        self.lost_writes = self.owner is not None if noted is None else self._serial < noted
        """Whether the file may have lacked a transaction that had been synced, when it was opened."""

    @classmethod
    def create(cls, path: Path, versions: range, snapshot: bytes, row: bytes) -> Database:
        """Create the file in one step, so that no crash leaves one without a row, and open it."""
        temporary = path.with_name(f".{path.name}.new")
        temporary.unlink(missing_ok=True)
        write_file(temporary, versions[0], snapshot, row)
        os.replace(temporary, path)
        sync_directory(path.parent)
        return cls(path, versions)

    @classmethod
    def load(cls, path: Path, versions: range) -> tuple[Database, bytearray, list[bytes]]:
        """Open the file, and return it with its snapshot and its rows. Raises Damaged only if the disk can read it."""
        with suppress(Damaged):
            return cls(path, versions)._with_contents()
        # SQLite reports EIO as corruption. Plain reads raise that error if it persists, and otherwise fill the page cache.
        for name in (str(path), f"{path}-wal"):
            with suppress(FileNotFoundError), open(name, "rb", buffering=0) as file:
                for offset in range(0, os.fstat(file.fileno()).st_size, _PAGE):
                    os.pread(file.fileno(), _PAGE, offset)
        return cls(path, versions)._with_contents()

    def raise_version(self, version: int) -> None:
        """Keep libraries that read only earlier formats from opening the file."""
        if self._version < version:
            with _errors(self._path):
                self._connection.execute(f"PRAGMA user_version = {version}")
            self._version = version

    def read(self) -> tuple[bytearray, list[bytes]]:
        """Return the snapshot and the rows."""
        snapshot = bytearray()
        with _errors(self._path):
            for part in self._verified("snapshot"):
                snapshot += part
            return snapshot, list(self._verified("journal"))

    def append(self, row: bytes) -> None:
        """Append a row. That abandons any unfinished compaction."""
        with self._writing():
            self._insert("journal", row)
        self._committed()
        with suppress(OSError):
            self._drop_parts()

    def append_unsynced(self, row: bytes) -> None:
        """Append a row that survives the process, but perhaps not a power failure before the next write."""
        with self._writing():
            try:
                self._connection.execute("PRAGMA synchronous = NORMAL")
                self._insert("journal", row, self._serial)
            finally:
                self._connection.execute("PRAGMA synchronous = FULL")
        self._limit_log()

    def prepare_compaction(self, size: int) -> None:
        """Raise OSError unless there is room for a second snapshot of this size."""
        self._drop_parts()
        with _errors(self._path):
            (free_pages,) = self._connection.execute("PRAGMA freelist_count").fetchone()
        if (growth := size - free_pages * _PAGE) > 0:
            self._check_room(growth + _CHECKPOINT_BYTES)

    def append_with_part(self, row: bytes, part: memoryview, first_row: bytes | None, *, is_last: bool) -> None:
        """Append a row, and a part of the next snapshot. The first part comes with the ``first_row`` of the next journal."""
        self._has_parts = True
        with self._transaction():
            if first_row is not None:
                self._for_both_tables("DROP TABLE IF EXISTS next_{0}", f"CREATE TABLE next_{{0}} ({_COLUMNS})")
            self._insert("journal", row)
            self._insert("next_journal", first_row or row)
            self._insert("next_snapshot", part)
            if is_last:
                self._for_both_tables("DROP TABLE {0}", "ALTER TABLE next_{0} RENAME TO {0}")
        if is_last:
            self._has_parts = self._has_failed = False

    def replace(self, snapshot: bytes, row: bytes) -> None:
        """Replace the whole contents."""
        if self._has_failed:  # Each further attempt would fill the volume for a moment.
            self._check_room(len(snapshot) - os.stat(f"{self._path}-wal").st_size)
        if len(snapshot) > _CHECKPOINT_BYTES:  # After a failure, there might be no room for the checkpoint's own pages.
            self.checkpoint()
        with self._transaction():
            self._for_both_tables("DELETE FROM {0}", "DROP TABLE IF EXISTS next_{0}")
            for part in _parts(snapshot):
                self._insert("snapshot", part)
            self._insert("journal", row)
        self._has_parts = self._has_failed = False

    def take_over(self, owner: Owner) -> None:
        """Record the owner, and draw a stamp that no earlier copy has. A failure is left for the next write to report."""
        with suppress(sqlite3.Error, OSError), self._connection:
            self._connection.execute("BEGIN IMMEDIATE")
            self._serial_file.open()
            if owner != self.owner:
                self._serial_file.write(self._serial, sync=True)
                sync_directory(self._path.parent)
                _set_owner(self._connection, owner)
            (stamp,) = self._connection.execute(f"SELECT -1 - (random() & {(1 << 30) - 1})").fetchone()
            self._connection.execute(f"PRAGMA application_id = {stamp}")
        self.checkpoint()

    def checkpoint(self) -> None:
        """Copy the write-ahead log into the file, as far as its readers allow. After a failure, the next write tries again."""
        self._log_bytes = _CHECKPOINT_BYTES
        with suppress(sqlite3.Error):
            (stamp,) = self._connection.execute("PRAGMA application_id").fetchone()
            self._connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
            self._connection.execute(f"PRAGMA application_id = {next_stamp(stamp)}")
            self._log_bytes = 0

    def close(self) -> None:
        with _errors(self._path), closing(self._serial_file):
            self._connection.close()

    def check_files(self) -> None:
        """Raise OSError if a file has lost its name. SQLite would keep writing to it, and the next start would not find that."""
        for name, inode in self._inodes.items():
            try:
                found = os.stat(name).st_ino
            except FileNotFoundError:
                found = None
            if found != inode:
                raise OSError(errno.ESTALE, "the file was deleted or replaced while in use; restart this replica", name)

    def _with_contents(self) -> tuple[Database, bytearray, list[bytes]]:
        with self._closed_on_failure():
            snapshot, rows = self.read()
            if not rows:
                raise Damaged(errno.EIO, "it is empty, or was copied without its write-ahead log", str(self._path))
            return self, snapshot, rows

    @contextmanager
    def _closed_on_failure(self) -> Iterator[None]:
        try:
            with _errors(self._path):
                yield
        except BaseException:
            with suppress(OSError):
                self.close()
            raise

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            with _errors(self._path):
                yield
        except OSError:
            self._has_failed = True
            self.checkpoint()
            raise

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._writing(), self._connection:
            self._connection.execute("BEGIN IMMEDIATE")
            yield
        self._committed()

    def _drop_parts(self) -> None:
        if self._has_parts:
            with self._writing():
                self._for_both_tables("DROP TABLE IF EXISTS next_{0}")
            self._has_parts = False

    def _check_room(self, size: int) -> None:
        volume = os.statvfs(self._path)
        free = (volume.f_bavail if os.geteuid() else volume.f_bfree) * volume.f_frsize
        if volume.f_blocks and free < size:  # Some file systems report no size.
            raise OSError(errno.ENOSPC, f"a snapshot needs {size:,} more bytes, and {free:,} are free", str(self._path))

    def _for_both_tables(self, *statements: str) -> None:
        for table in _TABLES:
            for statement in statements:
                self._connection.execute(statement.format(table))

    def _insert(self, table: str, data: bytes | memoryview, serial: int | None = None) -> None:
        _insert(self._connection, table, self._serial + 1 if serial is None else serial, data)
        self._log_bytes += len(data) + 2 * _PAGE

    def _committed(self) -> None:
        self.check_files()
        self._serial += 1
        self._serial_file.write(self._serial)
        self._limit_log()

    def _limit_log(self) -> None:
        if self._log_bytes >= _CHECKPOINT_BYTES:
            self.checkpoint()

    def _verified(self, table: str) -> Iterator[bytes]:
        # An unfinished query would keep the file open after close().
        with closing(self._connection.execute(f"SELECT id, checksum, data FROM {table} ORDER BY id")) as rows:
            for expected, (number, checksum, data) in enumerate(rows, 1):
                if number != expected or not isinstance(data, bytes) or checksum != crc32(data):
                    raise Damaged(errno.EIO, f"row {expected} of the {table} is missing or fails its checksum", str(self._path))
                yield data

    def _abandon(self) -> None:
        """Keep a forked child from ever closing the connection, since that can delete the parent's write-ahead log."""
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._connection))


def _parts(snapshot: bytes) -> Iterator[memoryview]:
    return (memoryview(snapshot)[start : start + _PART] for start in range(0, len(snapshot), _PART))


def _insert(connection: sqlite3.Connection, table: str, serial: int, data: bytes | memoryview) -> None:
    connection.execute(f"INSERT INTO {table} (serial, checksum, data) VALUES (?, ?, ?)", (serial, crc32(data), data))


def _has_table(connection: sqlite3.Connection, name: str) -> bool:
    return bool(connection.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (name,)).fetchall())


def _owner(connection: sqlite3.Connection) -> Owner | None:
    rows = connection.execute("SELECT service, node FROM owner").fetchall() if _has_table(connection, "owner") else []
    return Owner(*rows[0]) if rows else None


def _set_owner(connection: sqlite3.Connection, owner: Owner) -> None:
    connection.execute("DROP TABLE IF EXISTS owner")
    connection.execute("CREATE TABLE owner AS SELECT ? AS service, ? AS node", owner)


@contextmanager
def _errors(path: Path) -> Iterator[None]:
    try:
        yield
    except sqlite3.Error as error:
        code = getattr(error, "sqlite_errorcode", 0) & 0xFF
        kind = Damaged if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB) else OSError
        raise kind(_ERRNOS.get(code, errno.EIO), str(error), str(path)) from error
