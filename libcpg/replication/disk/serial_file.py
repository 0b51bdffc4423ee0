"""The file ``NAME-serial``, with the serial number of a database's last synced transaction."""

from __future__ import annotations

import os
import struct
from contextlib import suppress
from io import FileIO
from pathlib import Path
from typing import Final

_SERIAL: Final = struct.Struct("<qq")
"""The number and its complement."""


class SerialFile:
    """It stays open, because the application may use up the process's descriptors. Methods raise OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file: FileIO | None = None
        self._inode = 0

    def read(self) -> int | None:
        """Return the number; None if the file is missing or damaged."""
        with suppress(FileNotFoundError, struct.error):
            serial, complement = _SERIAL.unpack_from(self._path.read_bytes())
            return int(serial) if serial == ~complement else None
        return None

    def open(self) -> int:
        """Return the descriptor. The file is created if it is missing, and opened again if it has lost its name."""
        with suppress(FileNotFoundError):
            if self._file is not None and os.lstat(self._path).st_ino == self._inode:
                return self._file.fileno()
        self.close()
        self._file = FileIO(os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600), "w")
        self._inode = os.fstat(self._file.fileno()).st_ino
        return self._file.fileno()

    def write(self, serial: int, *, sync: bool = False) -> None:
        descriptor = self.open()
        os.pwrite(descriptor, _SERIAL.pack(serial, ~serial), 0)
        if sync:
            os.fsync(descriptor)

    def close(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            file.close()
