"""Creates and removes a connection's directory and six files in /dev/shm, and cleans up after dead daemons.

Source: docs/protocol/ipc.md §2.
"""

from __future__ import annotations

import ctypes
import errno
import math
import os
import re
import resource
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from coroipc.mapping import shortage
from coroipc.owned_file import open_owned
from coroipc.ringbuffer import CREATED_HEADER_SIZE, REFERENCE_COUNT, RingBuffer, data_size
from coroipc.server.client_ring import ClientProcess, ClientRing, MemoryNote

DEFAULT_DIRECTORY = "/dev/shm"

SPARE_DESCRIPTORS = 50
"""File descriptors reserved for the process's own use."""

_libc = ctypes.CDLL(None, use_errno=True)
_LEFTOVER = re.compile(r"qb-(\d+)-\d+-(\d+)-.{6}")
_RING_FILE = re.compile(r"qb-(request|response|event)-[^/]+-(header|data)")


class ConnectionFiles:
    """The three ring buffers of one connection, and their paths."""

    __slots__ = ("_identity", "_names", "directory", "events", "prefixes", "requests", "responses")

    def __init__(
        self,
        service: str,
        client: ClientProcess,
        max_message_size: int,
        note: MemoryNote,
        base: str = DEFAULT_DIRECTORY,
    ) -> None:
        """Create the directory and the rings for a client. On failure, clean up and raise OSError.

        The client is given ownership of the directory last, so that it cannot plant files there in the meantime.
        """
        pid, uid, gid = client
        self.directory = _make_directory(os.path.join(base, f"qb-{os.getpid()}-{pid}-{pid_namespace()}-XXXXXX"))
        rings: list[ClientRing] = []
        prefixes = [f"{self.directory}/qb-{kind}-{service}" for kind in ("request", "response", "event")]
        self._names = [os.path.basename(prefix) + suffix for prefix in prefixes for suffix in ("-data", "-header")]
        try:
            status = os.stat(self.directory)
            self._identity = (status.st_dev, status.st_ino)
            for prefix in prefixes:
                rings.append(ClientRing(partial(RingBuffer.create, prefix, max_message_size, uid, gid), client, note))
            _hand_over(self.directory, uid, gid)
        except BaseException as error:
            for ring in rings:
                ring.close()
            for name in os.listdir(self.directory):
                os.unlink(os.path.join(self.directory, name))
            os.rmdir(self.directory)
            if isinstance(error, OSError) and error.errno == errno.ENOSPC:
                needed = len(prefixes) * (CREATED_HEADER_SIZE + data_size(max_message_size))
                raise OSError(errno.ENOSPC, shortage(f"a connection to {service}", needed, base)) from error
            raise
        self.requests, self.responses, self.events = rings
        self.prefixes = (os.fsencode(prefixes[0]), os.fsencode(prefixes[1]), os.fsencode(prefixes[2]))

    def remove(self) -> None:
        """Close the rings and remove the files. The client owns the directory, so check that it has not been replaced."""
        for ring in (self.responses, self.events, self.requests):
            ring.close()
        try:
            descriptor = os.open(self.directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        except OSError:
            return
        try:
            status = os.fstat(descriptor)
            if (status.st_dev, status.st_ino) != self._identity:
                return
            for name in self._names:
                with suppress(OSError):
                    os.unlink(name, dir_fd=descriptor)
        finally:
            os.close(descriptor)
        with suppress(OSError):  # The client may have created other files there.
            os.rmdir(self.directory)


def pid_namespace() -> int:
    """Return the inode of this process's pid namespace, or 0 without /proc.

    It takes the place of libqb's descriptor number in a directory's name, since the pids there mean nothing in another namespace.
    """
    try:
        return os.stat("/proc/self/ns/pid").st_ino
    except OSError:
        return 0


def sweep(pid_is_dead: Callable[[int], bool], base: str = DEFAULT_DIRECTORY, seconds: float = math.inf) -> list[str]:
    """Remove the connection directories of servers for which ``pid_is_dead`` is true, and return their paths.

    Directories of libqb's servers, such as Pacemaker, and those from other pid namespaces are left alone.
    The rings are first marked as closed, or libqb would make surviving clients retry forever on a full or stopped ring. Only
    files with the expected names are touched, and symbolic links are not followed. Any user can create any number of such files,
    so the sweep stops after ``seconds`` and leaves the rest for next time.
    """
    end = time.monotonic() + seconds
    removed = []
    namespace = pid_namespace()
    for entry in os.listdir(base):
        if time.monotonic() > end:
            break
        match = _LEFTOVER.fullmatch(entry)
        if match is None or int(match[2]) != namespace or not pid_is_dead(int(match[1])):
            continue
        path = os.path.join(base, entry)
        try:
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        except OSError:
            continue
        try:
            for name in os.listdir(descriptor):
                if time.monotonic() > end:
                    break
                if _RING_FILE.fullmatch(name):
                    if name.endswith("-header"):
                        _refuse(f"/proc/self/fd/{descriptor}/{name}", os.fstat(descriptor).st_uid)
                    with suppress(OSError):
                        os.unlink(name, dir_fd=descriptor)
        finally:
            os.close(descriptor)
        try:
            os.rmdir(path)
        except OSError:
            continue
        removed.append(path)
    return removed


def is_spare(descriptor: int) -> bool:
    """Return whether a descriptor is in the reserved range.

    The kernel allocates the lowest free number, so such a descriptor means that few are left.
    """
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return limit != resource.RLIM_INFINITY and descriptor >= limit - SPARE_DESCRIPTORS


def _make_directory(template: str) -> str:
    buffer = ctypes.create_string_buffer(os.fsencode(template))
    if not _libc.mkdtemp(buffer):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), template)
    return os.fsdecode(buffer.value)


def _hand_over(directory: str, uid: int, gid: int) -> None:
    """Give the directory to the client. This uses a descriptor, because a confined engine cannot chown by path."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        os.fchmod(descriptor, 0o770)
        # Only root may chown. An unprivileged server's client either has the same user or fails to open the files.
        with suppress(PermissionError):
            os.fchown(descriptor, uid, gid)
    finally:
        os.close(descriptor)


def _refuse(header: str, uid: int) -> None:
    """Mark a ring as closed to writers. The file is not mapped, because the client owns it and could truncate it."""
    with suppress(OSError), open(open_owned(header, uid), "r+b", buffering=0) as file:
        os.pwrite(file.fileno(), bytes(4), 4 * REFERENCE_COUNT)
