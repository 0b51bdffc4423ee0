"""Opening a file that another process names: only a plain file of the user that it must belong to, and never through a link."""

from __future__ import annotations

import errno
import os
import stat


class NotOwned(PermissionError):
    """The name is a link's, or no regular file of the expected user."""


def open_owned(path: str | bytes, uid: int) -> int:
    """A descriptor to read and write a regular file of user ``uid``. Raises NotOwned, and OSError as open(2) does."""
    # O_NONBLOCK: neither a pipe nor a lease of another process may hold us up.
    flags = os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC
    try:
        descriptor = os.open(path, flags)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise NotOwned(errno.EACCES, "a link", path) from error
        raise
    found = os.fstat(descriptor)
    if not stat.S_ISREG(found.st_mode) or found.st_uid != uid:
        os.close(descriptor)
        raise NotOwned(errno.EACCES, f"not a regular file owned by user {uid}", path)
    return descriptor
