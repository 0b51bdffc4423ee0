"""An SQLite file with a snapshot and the rows appended since. Each write is one transaction, and is synced before it returns.

SQLite takes damage to its write-ahead log for the log's end, and silently drops the later transactions. So each transaction has a
serial number, which is copied to the file ``NAME-serial`` afterwards. That file is never synced: it may lag, but cannot lead.
"""

from __future__ import annotations

import ctypes
import errno
import os
import sqlite3
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final
from zlib import crc32

from coroipc.errors import NotSupported
from coroipc.forking import detach_in_child

_PART: Final = 16 << 20
"""The size of a snapshot's parts in bytes. SQLite limits the size of a value."""
_COLUMNS: Final = "id INTEGER PRIMARY KEY, serial INTEGER NOT NULL, checksum INTEGER NOT NULL, data BLOB NOT NULL"
_SETUP: Final = f"""
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
PRAGMA journal_size_limit = {8 << 20};
CREATE TABLE IF NOT EXISTS snapshot ({_COLUMNS});
CREATE TABLE IF NOT EXISTS journal ({_COLUMNS});
"""
SUFFIXES: Final = ("-serial", "-wal", "-shm", "")
"""The endings of a database's file names."""
_SERIAL: Final = struct.Struct("<qq")
"""The number and its complement."""
_ERRNOS: Final = {sqlite3.SQLITE_FULL: errno.ENOSPC, sqlite3.SQLITE_READONLY: errno.EROFS}


class Damaged(OSError):
    """The file's contents are corrupt."""


class Database:
    """The connection to one file. Any thread may use it, one at a time. Methods raise OSError."""

    def __init__(self, path: Path, version: int) -> None:
        """Open or create the file. Raises NotSupported if it is from a later format than ``version``."""
        self._path = path
        self._serial_file = Path(f"{path}-serial")
        if not path.exists():  # SQLite gives its other files the same mode.
            os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600))
        with self._errors():
            self._connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
            detach_in_child(self, Database._abandon)
            (found,) = self._connection.execute("PRAGMA user_version").fetchone()
            if found > version:
                raise NotSupported(f"{path} has format version {found}, and this library reads up to {version}")
            self._connection.executescript(_SETUP + f"PRAGMA user_version = {version};" * (found != version))
            (self._serial,) = self._connection.execute("SELECT coalesce(max(serial), 0) FROM journal").fetchone()
        self.lost_writes = self._serial < self._noted_serial()
        """Whether the file lacked a transaction that had been synced, when it was opened."""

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

    def replace(self, snapshot: bytes, row: bytes) -> None:
        """Replace the whole contents."""
        with self._errors(), self._connection:
            for statement in ("BEGIN IMMEDIATE", "DELETE FROM snapshot", "DELETE FROM journal"):
                self._connection.execute(statement)
            for start in range(0, len(snapshot), _PART):
                self._insert("snapshot", memoryview(snapshot)[start : start + _PART])
            self._insert("journal", row)
        self._committed()

    def close(self) -> None:
        with self._errors():
            self._connection.close()

    def _insert(self, table: str, data: bytes | memoryview) -> None:
        statement = f"INSERT INTO {table} (serial, checksum, data) VALUES (?, ?, ?)"
        self._connection.execute(statement, (self._serial + 1, crc32(data), data))

    def _committed(self) -> None:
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
        rows = self._connection.execute(f"SELECT id, checksum, data FROM {table} ORDER BY id")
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
