"""An untrusted file in /dev/shm that a client shares with the server. It is read and written, but never mapped.

The owner can change the file at any time. Truncating a mapped file would kill the server with SIGBUS, whereas a read merely comes
up short. Source: docs/protocol/client-api.md §3.7; open(2), unlink(2), fcntl(2) on leases.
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
"""The maximum size of a shared file in bytes."""
ZERO_COPY_PREFIX: Final = "corosync_zerocopy-"
"""The name prefix of libcpg's zero-copy files. It is repeated here so that the daemon need not import that library."""
_SUFFIX: Final = rb"[A-Za-z0-9]{6}"
"""Matches the suffix that mkstemp(3) substitutes for XXXXXX."""


class SharedFile:
    """A client's file, already unlinked, so that only the client and the server can reach it."""

    __slots__ = ("_descriptor", "size")

    def __init__(self, descriptor: int, size: int) -> None:
        """Do not construct this directly; use ``take``."""
        self._descriptor = descriptor
        self.size = size

    @classmethod
    def take(cls, path: bytes, prefix: str, size: int, uid: int, directory: str = DEFAULT_DIRECTORY) -> SharedFile:
        """Open and unlink ``path``, which must match ``directory``/``prefix``XXXXXX and hold at least ``size`` bytes.

        The file is left in place if the path does not match (InvalidParameter), is not a regular file of user ``uid``
        (AccessDenied), or cannot be opened (NotExist, AccessDenied). It is unlinked even if it is refused for its size
        (InvalidParameter) or for lack of descriptors (NoResources), because C clients ignore the reply and never remove it.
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
                raise InvalidParameter(f"invalid size {size} for {path!r}: it has {found.st_size} bytes, limit {SIZE_LIMIT}")
            if is_spare(descriptor):
                raise NoResources("a shared file")
        except BaseException:
            os.close(descriptor)
            raise
        return cls(descriptor, size)

    def read(self, offset: int, length: int) -> bytes:
        """Read from the file. Raises InvalidParameter if the range is out of bounds or the owner has truncated the file."""
        self._check(offset, length)
        data = os.pread(self._descriptor, length, offset)
        if len(data) < length:
            raise InvalidParameter(
                f"cannot read {length} bytes at {offset}: the shared file was truncated to {offset + len(data)}"
            )
        return data

    def write(self, offset: int, data: bytes) -> None:
        """Write to the file. Raises InvalidParameter if the range is out of bounds, or an error such as NoSpace on failure."""
        self._check(offset, len(data))
        try:
            os.pwrite(self._descriptor, data, offset)
        except OSError as error:
            raise _failed(error, "a shared file") from error

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _check(self, offset: int, length: int) -> None:
        if not 0 <= offset <= offset + length <= self.size:
            raise InvalidParameter(f"{length} bytes at offset {offset} exceed the shared file's size of {self.size}")


def sweep(prefix: str = ZERO_COPY_PREFIX, directory: str = DEFAULT_DIRECTORY) -> list[str]:
    """Remove the shared files that no process has open, and return their paths.

    A client leaves such a file behind if it exits between creating the file and passing it to the server.
    """
    removed = []
    pattern = re.compile(re.escape(prefix) + _SUFFIX.decode())
    for name in filter(pattern.fullmatch, os.listdir(directory)):
        path = os.path.join(directory, name)
        with suppress(OSError), open(open_owned(path, os.lstat(path).st_uid), "rb", buffering=0) as file:
            # A write lease is granted only if no other process has the file open or mapped.
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            os.unlink(path)
            removed.append(path)
    return removed


def _failed(error: OSError, what: str) -> CorosyncError:
    return error_for(status_from_errno(error.errno or errno.EIO), f"{what}: {error.strerror}")


def _remove(path: bytes, found: os.stat_result) -> None:
    """Unlink the path, unless it now refers to a different file."""
    with suppress(FileNotFoundError):  # The owner may have removed it first.
        now = os.stat(path, follow_symlinks=False)
        if (now.st_dev, now.st_ino) == (found.st_dev, found.st_ino):
            os.unlink(path)
