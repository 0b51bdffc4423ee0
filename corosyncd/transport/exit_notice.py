"""The file in which a daemon stores its exit notice, for a surviving process to send if the daemon dies.

The datagrams are stored sealed, so the sender needs no key. Every process of the daemon inherits the file's lock, so acquiring
it proves that all of them have exited. The lock is on a read-only descriptor, because write access would let a process choose
what root sends, and where. See docs/reference/failover.md.
"""

from __future__ import annotations

import fcntl
import os
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from msgpack import Unpacker, packb

from corosyncd.transport.datagrams import bind, socket_address

SUFFIX: Final = ".exit"
"""Appended to the name of the pid file."""
LARGEST_FILE: Final = 1 << 20
"""Maximum file size in bytes. The notice for 384 nodes on eight IPv6 links needs less than a fifth of this."""


class Route(NamedTuple):
    """The datagrams that go to every peer on one link."""

    packets: list[bytes]
    source: str
    port: int
    peers: list[str]


class ExitNotice:
    """The locked file that holds the exit notice. Create it before forking any other process of the daemon."""

    def __init__(self, path: str) -> None:
        """Replace the file of an earlier run; the caller holds the pid lock. Raises OSError."""
        with suppress(FileNotFoundError):
            os.unlink(path)
        self._path = path
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
        self._lock = os.open(path, os.O_RDONLY)
        fcntl.flock(self._lock, fcntl.LOCK_EX)

    def fileno(self) -> int:
        """Return the writable descriptor, which only the executive and the fork server may keep."""
        return self._descriptor

    def prepare(self, routes: Sequence[Route]) -> None:
        """Replace the notice; an empty list withdraws it. Raises OSError."""
        os.pwrite(self._descriptor, packb(routes), 0)

    def send(self) -> None:
        """Send the notice. Call this only after the executive has stopped and every engine has been reaped."""
        _send(self._descriptor)

    def close(self) -> None:
        """Remove the file."""
        with suppress(FileNotFoundError):
            os.unlink(self._path)
        os.close(self._descriptor)
        os.close(self._lock)


def announce(path: str) -> bool:
    """Send the notice that a daemon left at ``path``, if any. Returns False if one of its processes is still running.

    Raises OSError.
    """
    with suppress(FileNotFoundError), open(path, "r+b") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        _send(file.fileno())
    return True


def _send(descriptor: int) -> None:
    """Send the stored notice on a best-effort basis. If it is lost, the token timeout detects the failure."""
    if not os.fstat(descriptor).st_nlink:
        return  # The daemon has been restarted already.
    routes = _read(descriptor)
    if routes:
        # If this process were preempted between two peers, the second would get the notice after the new ring has formed.
        with suppress(OSError):
            os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(os.sched_get_priority_max(os.SCHED_RR)))
    for route in routes:
        family = socket.AF_INET6 if ":" in route.source else socket.AF_INET
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sock:
            bind(sock, route.source, 0)  # Use an ephemeral port, because a restarted daemon needs the ring's port.
            for packet in route.packets:
                for peer in route.peers:
                    with suppress(OSError):
                        sock.sendto(packet, socket_address(peer, route.port))
    # Empty the file so that the notice is sent only once: upstream re-forms the ring for every leave, even a former member's.
    os.ftruncate(descriptor, 0)


def _read(descriptor: int) -> list[Route]:
    unpacker = Unpacker()  # Unpack only the first object, since the tail of a longer, older notice may follow it.
    unpacker.feed(os.pread(descriptor, LARGEST_FILE, 0))
    try:
        return [Route(*fields) for fields in next(unpacker)]
    except (StopIteration, TypeError, ValueError):
        return []  # The file is empty, or the executive was killed while writing it.
