"""Checks whether a client belongs to a local Unix group.

The group file is read directly: getgrnam(3) may wait for a directory server, and would stall every other client meanwhile.
"""

from __future__ import annotations

import ctypes
import errno
import os
import re
import socket
from contextlib import suppress
from typing import Final

MONITOR_GROUP: Final = "corosync-monitor"
"""Members of this group get read-only connections, unless they are otherwise authorised."""

GROUP_FILE: Final = "/etc/group"
LARGEST_GROUP_FILE: Final = 4 << 20
"""Maximum bytes of the group file that are searched."""

_SO_PEERGROUPS: Final = 59
_libc = ctypes.CDLL(None, use_errno=True)


class LocalGroup:
    """A Unix group identified by name, which may be created, renumbered or removed at any time."""

    def __init__(self, name: str, path: str = GROUP_FILE) -> None:
        self._entry = re.compile(rb"^%s:[^:\n]*:(\d{1,10}):" % re.escape(name.encode()), re.MULTILINE)
        self._path = path
        self._version: tuple[int, ...] = ()
        self._gid: int | None = None
        self.gid()

    def gid(self) -> int | None:
        """Return the group's id, or None if it does not exist. If the file is unreadable, return the previous result."""
        with suppress(OSError):
            status = os.stat(self._path)
            version = (status.st_dev, status.st_ino, status.st_size, status.st_ctime_ns)
            if version != self._version:
                with open(self._path, "rb") as file:
                    found = self._entry.search(file.read(LARGEST_GROUP_FILE))
                self._version, self._gid = version, int(found[1]) if found else None
        return self._gid

    def includes(self, primary_gid: int, connection: socket.socket) -> bool:
        """Return whether this is the primary group of a connection's peer, or one of its supplementary groups."""
        gid = self.gid()
        return gid is not None and (gid == primary_gid or gid in peer_groups(connection))


def peer_groups(connection: socket.socket) -> list[int]:
    """Return the supplementary groups that the peer had when it connected, or an empty list if they are unavailable.

    Calls the C library directly, because ``socket.getsockopt`` can return at most 256 groups.
    """
    size = ctypes.c_uint32(0)

    def ask(groups: object) -> int:
        return int(_libc.getsockopt(connection.fileno(), socket.SOL_SOCKET, _SO_PEERGROUPS, groups, ctypes.byref(size)))

    if ask(None) == 0 or ctypes.get_errno() != errno.ERANGE:
        return []
    groups = (ctypes.c_uint32 * (size.value // ctypes.sizeof(ctypes.c_uint32)))()
    return list(groups) if ask(groups) == 0 else []
