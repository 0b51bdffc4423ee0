"""An SQLite file with a snapshot and the rows appended since. Each write is one transaction, and is normally synced.

SQLite takes damage to its write-ahead log for the log's end, and silently drops the later transactions. So each synced one has a
serial number, which is copied to the file ``NAME-serial`` afterwards. That file is never synced: it may lag, but cannot lead.

A compaction fills a second pair of tables, which are never read until they take the place of the first.
"""

from __future__ import annotations

import ctypes
import errno
import os
import sqlite3
import struct
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final
from zlib import crc32

from coroipc.errors import NotSupported
from coroipc.forking import detach_in_child

_PART: Final = 16 << 20
"""The size of a snapshot's parts in bytes. SQLite limits the size of a value."""
_PAGE: Final = 4096
_COLUMNS: Final = "id INTEGER PRIMARY KEY, serial INTEGER NOT NULL, checksum INTEGER NOT NULL, data BLOB NOT NULL"
_SETUP: Final = f"""
-- DROP TABLE has a statement journal, of about 1 MiB per GiB. SQLite would move it to a temporary directory, which may not exist.
PRAGMA temp_store = MEMORY;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
PRAGMA secure_delete = OFF;
PRAGMA journal_size_limit = {8 << 20};
CREATE TABLE IF NOT EXISTS snapshot ({_COLUMNS});
CREATE TABLE IF NOT EXISTS journal ({_COLUMNS});
"""
_TABLES: Final = ("snapshot", "journal")
SUFFIXES: Final = ("-serial", "-wal", "-shm", "")
"""The endings of a database's file names."""
_SERIAL: Final = struct.Struct("<qq")
"""The number and its complement."""
_ERRNOS: Final = {sqlite3.SQLITE_FULL: errno.ENOSPC, sqlite3.SQLITE_READONLY: errno.EROFS}


class Damaged(OSError):
    """The file's contents are corrupt."""


class Database:
    """The connection to one file. Any thread may use it, one at a time. Methods raise OSError."""

    def __init__(self, path: Path, versions: range) -> None:
        """Open or create the file, with at least the first of the format ``versions``. Raises NotSupported beyond the last."""
        self._path = path
        self._serial_file = Path(f"{path}-serial")
        if not path.exists():  # SQLite gives its other files the same mode.
            os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600))
        with self._errors():
            self._connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
            detach_in_child(self, Database._abandon)
        with self._closed_on_failure():
            (found,) = self._connection.execute("PRAGMA user_version").fetchone()
            if found > versions[-1]:
                raise NotSupported(f"{path} has format version {found}, and this library reads up to {versions[-1]}")
            self._connection.executescript(_SETUP)
            self._version: int = found
            self.raise_version(versions[0])
            (self._serial,) = self._connection.execute("SELECT coalesce(max(serial), 0) FROM journal").fetchone()
        self._inodes = {name: os.stat(name).st_ino for name in (str(path), f"{path}-wal")}
        self.lost_writes = self._serial < self._noted_serial()
        """Whether the file lacked a transaction that had been synced, when it was opened."""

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
            with self._errors():
                self._connection.execute(f"PRAGMA user_version = {version}")
            self._version = version

    def read(self) -> tuple[bytearray, list[bytes]]:
        """Return the snapshot and the rows."""
        snapshot = bytearray()
        with self._errors():
            for part in self._verified("snapshot"):
                snapshot += part
            return snapshot, list(self._verified("journal"))

    def append(self, row: bytes) -> None:
        with self._errors():
            self._insert("journal", row)
        self._committed()

    def append_unsynced(self, row: bytes) -> None:
        """Append a row that survives the process, but perhaps not a power failure before the next write."""
        with self._errors():
            try:
                self._connection.execute("PRAGMA synchronous = NORMAL")
                self._insert("journal", row, self._serial)
            finally:
                self._connection.execute("PRAGMA synchronous = FULL")

    def append_with_part(self, row: bytes, part: memoryview, first_row: bytes | None, *, is_last: bool) -> None:
        """Append a row, and a part of the next snapshot. The first part comes with the ``first_row`` of the next journal."""
        with self._transaction():
            if first_row is not None:
                self._for_both_tables("DROP TABLE IF EXISTS next_{0}", f"CREATE TABLE next_{{0}} ({_COLUMNS})")
            self._insert("journal", row)
            self._insert("next_journal", first_row or row)
            self._insert("next_snapshot", part)
            if is_last:
                self._for_both_tables("DROP TABLE {0}", "ALTER TABLE next_{0} RENAME TO {0}")

    def replace(self, snapshot: bytes, row: bytes) -> None:
        """Replace the whole contents."""
        with self._transaction():
            self._for_both_tables("DELETE FROM {0}", "DROP TABLE IF EXISTS next_{0}")
            for start in range(0, len(snapshot), _PART):
                self._insert("snapshot", memoryview(snapshot)[start : start + _PART])
            self._insert("journal", row)

    def merge_log(self) -> None:
        """Move the write-ahead log into the file. ``close`` does that too, but ignores errors."""
        with self._errors():
            self._connection.execute("PRAGMA journal_mode = DELETE")

    def close(self) -> None:
        with self._errors():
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
            return self, *self.read()

    @contextmanager
    def _closed_on_failure(self) -> Iterator[None]:
        try:
            with self._errors():
                yield
        except BaseException:
            with suppress(OSError):
                self.close()
            raise

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._errors(), self._connection:
            self._connection.execute("BEGIN IMMEDIATE")
            yield
        self._committed()

    def _for_both_tables(self, *statements: str) -> None:
        for table in _TABLES:
            for statement in statements:
                self._connection.execute(statement.format(table))

    def _insert(self, table: str, data: bytes | memoryview, serial: int | None = None) -> None:
        statement = f"INSERT INTO {table} (serial, checksum, data) VALUES (?, ?, ?)"
        self._connection.execute(statement, (self._serial + 1 if serial is None else serial, crc32(data), data))

    def _committed(self) -> None:
        self.check_files()
        self._serial += 1
        descriptor = os.open(self._serial_file, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        try:
            os.write(descriptor, _SERIAL.pack(self._serial, ~self._serial))
        finally:
            os.close(descriptor)

    def _noted_serial(self) -> int:
        with suppress(FileNotFoundError, struct.error):
            serial, complement = _SERIAL.unpack(self._serial_file.read_bytes())
            return int(serial) if serial == ~complement else 0
        return 0

    def _verified(self, table: str) -> Iterator[bytes]:
        # An unfinished query would keep the file open after close().
        with closing(self._connection.execute(f"SELECT id, checksum, data FROM {table} ORDER BY id")) as rows:
            for expected, (number, checksum, data) in enumerate(rows, 1):
                if number != expected or not isinstance(data, bytes) or checksum != crc32(data):
                    raise Damaged(errno.EIO, f"row {expected} of the {table} is missing or fails its checksum", str(self._path))
                yield data

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except sqlite3.Error as error:
            code = getattr(error, "sqlite_errorcode", 0) & 0xFF
            kind = Damaged if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB) else OSError
            raise kind(_ERRNOS.get(code, errno.EIO), str(error), str(self._path)) from error

    def _abandon(self) -> None:
        """Keep a forked child from ever closing the connection, since that can delete the parent's write-ahead log."""
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._connection))
