"""Safely opens a file named by another process: it must be a regular file of the expected user, and not a symbolic link."""

from __future__ import annotations

import errno
import os
import stat


class NotOwned(PermissionError):
    """The path is a symbolic link, or is not a regular file owned by the expected user."""


def open_owned(path: str | bytes, uid: int) -> int:
    """Open a regular file owned by ``uid`` for reading and writing, and return its descriptor. Raises NotOwned or OSError."""
    # O_NONBLOCK keeps a FIFO or another process's lease from blocking the open.
    flags = os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC
    try:
        descriptor = os.open(path, flags)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise NotOwned(errno.EACCES, "is a symbolic link", path) from error
        raise
    found = os.fstat(descriptor)
    if not stat.S_ISREG(found.st_mode) or found.st_uid != uid:
        os.close(descriptor)
        raise NotOwned(errno.EACCES, f"not a regular file owned by user {uid}", path)
    return descriptor
