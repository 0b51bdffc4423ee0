"""What a replica takes from its host: a claim to its place, a disk, the time of day, random numbers, its turns and its exit.

``AsyncReplica`` reaches these through ``current_host``, so that a simulator can supply its own. See also ``coroipc.system``.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
import os
import select
import socket
import time
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import Final, Protocol

from coroipc.errors import Exist
from coroipc.forking import detach_in_child, detach_socket, no_fork
from coroipc.handshake import Daemon, locate
from libcpg.replication.disk.storage import StateDirectory
from libcpg.replication.disk.thread import DiskThread
from libcpg.replication.process_exit import Closable, close_at_exit
from libcpg.replication.protocol.journal import Done, Record


class Disk(Protocol):
    """An open state directory, and its ``Writer``."""

    storage: StateDirectory

    def __call__(self, record: Record, done: Done) -> None: ...
    async def aclose(self) -> None: ...


class ReplicaEnvironment:
    """The real host."""

    def time(self) -> float:
        """Return the time of day."""
        return time.time()

    def random_bytes(self, count: int) -> bytes:
        return os.urandom(count)

    def scheduler(self) -> Callable[[Callable[[], object]], object]:
        """Return a function that has the running loop call its argument after the tasks that are ready."""
        return asyncio.get_running_loop().call_soon

    def wait_readable(self, descriptor: int, seconds: float) -> bool:
        """Block until a connection has events, for at most ``seconds``, and return whether it has."""
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        return bool(poll.poll(seconds * 1000))

    def open_disk(self, directory: str, group: bytes, node: int, replicas: Collection[int], wake: Callable[[], object]) -> Disk:
        """Open a state directory. ``wake`` is called in the running loop after each write."""
        return DiskThread(StateDirectory(directory, group, node, replicas), wake)

    def close_at_exit(self, replica: Closable) -> None:
        """Have a replica closed when the process exits normally."""
        close_at_exit(replica)

    def claim(self, group: bytes, daemon: Daemon) -> AbstractContextManager[object]:
        """Reserve this node's place among the replicas until the result is exited. Raises Exist.

        Two processes that took turns as one replica could each vote without knowing what the other had acknowledged. The group's
        member list cannot prevent that, since a replica is not a member while it reconnects.
        """
        address, _ = locate("cpg", daemon)
        with no_fork:
            claim = socket.socket(socket.AF_UNIX)
            detach_in_child(claim, detach_socket)
        try:
            claim.bind(f"\0libcpg.replication/{hashlib.sha256(os.fsencode(address) + group).hexdigest()}")
        except OSError as error:
            claim.close()
            if error.errno == errno.EADDRINUSE:
                raise already_claimed(group) from None
            raise
        return claim


def already_claimed(group: bytes) -> Exist:
    return Exist(
        f"a replica of {group!r} on this node", "only one process per node can open it; other workers must wait for that one"
    )


current_host: Final = ContextVar("current_host", default=ReplicaEnvironment())  # noqa: B039 - stateless
