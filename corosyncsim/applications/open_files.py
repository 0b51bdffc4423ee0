"""The files and SQLite connections of a simulated process, which the operating system closes when it ends.

A dead process's frames are kept until the end of the test, and with them everything that it had open, including its file locks.
So each of its descriptors is pointed at /dev/null. That closes the file without writing Python's buffers, and keeps the number
reserved for the ``finally`` blocks that run later.

Nothing here keeps an object alive, since a program may rely on dropping one to close it. SQLite's objects cannot be referenced
weakly, so they are remembered by their ids, and found through the garbage collector.
"""

from __future__ import annotations

import gc
import os
import sqlite3
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from typing import Any, NamedTuple
from weakref import ref

from corosyncsim.applications.sandbox import opener, simulating


def file_of(descriptor: int) -> tuple[int, int] | None:
    """Return the device and the inode of a descriptor's file; None if it is closed."""
    with suppress(OSError):
        status = os.fstat(descriptor)
        return status.st_dev, status.st_ino
    return None


class _Descriptor(NamedTuple):
    owner: object
    file: tuple[int, int] | None
    raw: ref[Any] | None = None
    """The object that closes it, if there is one."""
    stream: ref[Any] | None = None
    """The object that buffers its writes."""

    def is_open_as(self, descriptor: int) -> bool:
        """Return False if the number has been freed, and may be another's by now."""
        if self.raw is not None and ((raw := self.raw()) is None or raw.closed):
            return False
        return file_of(descriptor) == self.file


class OpenFiles:
    """What each process of one simulation has opened. The owner None stands for the test and the simulator."""

    def __init__(self) -> None:
        self._descriptors: dict[int, _Descriptor] = {}
        self._connections: dict[int, object] = {}

    def add_descriptor(self, owner: object, descriptor: int) -> None:
        self._descriptors[descriptor] = _Descriptor(owner, file_of(descriptor))

    def add_stream(self, owner: object, stream: Any) -> None:
        binary = getattr(stream, "buffer", stream)
        raw = getattr(binary, "raw", binary)
        if raw.closefd:
            self._descriptors[raw.fileno()] = _Descriptor(owner, file_of(raw.fileno()), ref(raw), ref(stream))

    def add_connection(self, owner: object, connection: sqlite3.Connection) -> None:
        self._connections[id(connection)] = owner

    def forget(self, descriptor: int) -> None:
        self._descriptors.pop(descriptor, None)

    def flush(self, owner: object) -> None:
        """Write a process's buffers, as Python does when it exits normally."""
        for entry in self._of(owner).values():
            if entry.stream is not None and (stream := entry.stream()) is not None:
                with suppress(OSError, ValueError):
                    stream.flush()

    def close(self, owner: object) -> None:
        """Close everything that a process has open. That releases its locks, and rolls back its transactions."""
        with simulating(None):
            for descriptor, entry in self._of(owner).items():
                with open(os.devnull, "r+b", buffering=0) as null:
                    os.dup2(null.fileno(), descriptor, inheritable=False)
                self._descriptors[descriptor] = entry._replace(file=file_of(descriptor))
            if identities := {identity for identity, known in self._connections.items() if known is owner}:
                for found in gc.get_objects():
                    if id(found) in identities and issubclass(type(found), sqlite3.Connection):
                        Context().run(_disconnect, found)
                for identity in identities:
                    self._connections.pop(identity, None)

    def free_numbers(self, owner: object) -> None:
        """Once none of a process's code can run again, free the numbers that no object will close."""
        for descriptor, entry in self._of(owner).items():
            if entry.raw is None:
                with simulating(None):
                    os.close(descriptor)
            self.forget(descriptor)

    def _of(self, owner: object) -> dict[int, _Descriptor]:
        return {number: entry for number, entry in self._descriptors.items() if entry.owner is owner and entry.is_open_as(number)}


def _disconnect(connection: sqlite3.Connection) -> None:
    """Close a connection, even that of a worker. Only ``__init__`` does that in any thread."""
    users = [found for found in gc.get_referrers(connection) if isinstance(found, sqlite3.Cursor | sqlite3.Blob)]
    sqlite3.Connection.__init__(connection, ":memory:")
    for user in users:  # SQLite keeps the file and its locks until the last statement has ended.
        with suppress(sqlite3.Error):
            user.close()
    sqlite3.Connection.close(connection)


def open_stream(loop: Any, real: Callable[..., object], *arguments: object, **keywords: object) -> object:
    """Replace ``open``."""
    stream = real(*arguments, **keywords)
    loop.open_files.add_stream(opener(loop), stream)
    return stream


def open_descriptor(loop: Any, real: Callable[..., int], *arguments: object, **keywords: object) -> int:
    """Replace ``os.open`` or ``os.dup``."""
    descriptor = real(*arguments, **keywords)
    loop.open_files.add_descriptor(opener(loop), descriptor)
    return descriptor


def close_descriptor(loop: Any, real: Callable[[int], None], fd: int) -> None:
    """Replace ``os.close``."""
    loop.open_files.forget(fd)
    real(fd)
