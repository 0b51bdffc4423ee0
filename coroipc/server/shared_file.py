"""A file in /dev/shm that a client shares with the server beside its rings: opened with distrust, read and written, never mapped.

Its owner may change it at any time. A mapping would let the owner kill the server (SIGBUS behind the end of a file that
was cut); a read is only short then. Source: docs/protocol/client-api.md §3.7; open(2), unlink(2), fcntl(2) on leases.
"""

from __future__ import annotations

import errno
import fcntl
import os
import re
from contextlib import suppress
from typing import Final

from coroipc.errors import CorosyncError, InvalidParameter, NoResources, error_for, status_from_errno
from coroipc.owned_file import open_owned
from coroipc.server.files import DEFAULT_DIRECTORY, is_spare

SIZE_LIMIT: Final = 16 << 20
"""Bytes of a file that is taken."""
ZERO_COPY_PREFIX: Final = "corosync_zerocopy-"
"""Of the files that programs of libcpg share; the daemon does not import that library for it."""
_SUFFIX: Final = rb"[A-Za-z0-9]{6}"
"""What mkstemp(3) makes of XXXXXX."""


class SharedFile:
    """One file of a client. Its name is gone: only the two sides that have it open know it now."""

    __slots__ = ("_descriptor", "size")

    def __init__(self, descriptor: int, size: int) -> None:
        """Use ``take``."""
        self._descriptor = descriptor
        self.size = size

    @classmethod
    def take(cls, path: bytes, prefix: str, size: int, uid: int, directory: str = DEFAULT_DIRECTORY) -> SharedFile:
        """Open ``directory``/``prefix``XXXXXX as ``path`` names it, of ``size`` bytes at least, and remove its name.

        Refused, and left alone, is every other path (InvalidParameter), what is a link or no regular file of user ``uid``
        (AccessDenied) and what cannot be opened (NotExist, AccessDenied). Refused without its name, since C programs do not
        look at the answer and never remove it, is another size (InvalidParameter) and one more when descriptors run out
        (NoResources).
        """
        folder = os.fsencode(directory)
        pattern = re.escape(folder + b"/" + os.fsencode(prefix)) + _SUFFIX
        if re.fullmatch(pattern, path) is None:
            raise InvalidParameter(f"{path!r} is not a valid shared file name; expected {directory}/{prefix}XXXXXX")
        try:
            descriptor = open_owned(path, uid)
        except OSError as error:
            raise _failed(error, repr(path)) from error
        try:
            found = os.fstat(descriptor)
            _remove(path, found)
            if not 0 < size <= min(found.st_size, SIZE_LIMIT):
                raise InvalidParameter(f"{size} bytes of {path!r}, which has {found.st_size}; at most {SIZE_LIMIT} are taken")
            if is_spare(descriptor):
                raise NoResources("a shared file")
        except BaseException:
            os.close(descriptor)
            raise
        return cls(descriptor, size)

    def read(self, offset: int, length: int) -> bytes:
        """Bytes of the file. Raises InvalidParameter beyond its size, and where its owner has cut it meanwhile."""
        self._check(offset, length)
        data = os.pread(self._descriptor, length, offset)
        if len(data) < length:
            raise InvalidParameter(f"{length} bytes at {offset} of a shared file that was truncated to {offset + len(data)}")
        return data

    def write(self, offset: int, data: bytes) -> None:
        """Store bytes in the file. Raises InvalidParameter beyond its size, and by errno (NoSpace) where it takes none."""
        self._check(offset, len(data))
        try:
            os.pwrite(self._descriptor, data, offset)
        except OSError as error:
            raise _failed(error, "a shared file") from error

    def close(self) -> None:
        """Let go of it. A second call does nothing."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _check(self, offset: int, length: int) -> None:
        if not 0 <= offset <= offset + length <= self.size:
            raise InvalidParameter(f"{length} bytes at {offset} of a shared file of {self.size}")


def sweep(prefix: str = ZERO_COPY_PREFIX, directory: str = DEFAULT_DIRECTORY) -> list[str]:
    """Remove the files that programs made to share and no process has open any more; returns their paths.

    A program that ends between making its file and handing it over leaves it behind.
    """
    removed = []
    pattern = re.compile(re.escape(prefix) + _SUFFIX.decode())
    for name in filter(pattern.fullmatch, os.listdir(directory)):
        path = os.path.join(directory, name)
        with suppress(OSError), open(open_owned(path, os.lstat(path).st_uid), "rb", buffering=0) as file:
            # Given only for a file that nobody else has open or mapped.
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            os.unlink(path)
            removed.append(path)
    return removed


def _failed(error: OSError, what: str) -> CorosyncError:
    return error_for(status_from_errno(error.errno or errno.EIO), f"{what}: {error.strerror}")


def _remove(path: bytes, found: os.stat_result) -> None:
    """Unlink the name, unless it is another file's by now."""
    with suppress(FileNotFoundError):  # Its owner may be quicker.
        now = os.stat(path, follow_symlinks=False)
        if (now.st_dev, now.st_ino) == (found.st_dev, found.st_ino):
            os.unlink(path)
