"""The locked pid file, compatible with upstream's, that prevents a second daemon (docs/protocol/configuration.md §19.4)."""

from __future__ import annotations

import fcntl
import os
import struct
from pathlib import Path

from corosyncd.daemon.system.start_error import StartError

EXIT_NO_LOCK = 17
EXIT_RUNNING = 18
_LOCK = struct.Struct("hhqqi4x")
"""struct flock: type, whence, start, length, pid."""


def cannot_create(file: Path, error: OSError) -> StartError:
    """Return the error for a pid file that cannot be created."""
    return StartError(f"cannot create the pid file {file}: {error.strerror}", EXIT_NO_LOCK)


def is_held(file: Path) -> bool:
    """Return whether a daemon holds the lock, without creating or locking the file."""
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        answer = fcntl.fcntl(descriptor, fcntl.F_GETLK, _LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))
    finally:
        os.close(descriptor)
    return bool(_LOCK.unpack(answer)[0] != fcntl.F_UNLCK)


class PidLock:
    """Holds the lock while this process lives."""

    def __init__(self, file: Path) -> None:
        """Take the lock and write this process's pid. Raises StartError."""
        self._file = file
        try:
            self._descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o640)
        except OSError as error:
            raise cannot_create(file, error) from error
        try:
            fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(self._descriptor)
            raise StartError(f"Another Corosync instance is already running (it holds {file}).", EXIT_RUNNING) from error
        self.unclean = os.fstat(self._descriptor).st_size > 0
        """Whether the last daemon to run here failed, and so left its pid file behind."""
        os.ftruncate(self._descriptor, 0)
        os.write(self._descriptor, f"{os.getpid()}\n".encode())

    def fileno(self) -> int:
        """Return the descriptor. Children may close their copies, because the lock belongs to this process."""
        return self._descriptor

    def release(self) -> None:
        """Release the lock, and remove the file unless the next daemon must learn of a failure."""
        if not self.unclean:
            self._file.unlink(missing_ok=True)
        os.close(self._descriptor)
