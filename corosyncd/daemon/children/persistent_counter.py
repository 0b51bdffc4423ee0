"""Counters that survive a restart: the ring sequence number and, with expected_votes_tracking, the highest expected votes.

Each is a small file in the state directory, in upstream's format. A helper process writes it, so that the executive never waits
for the disk. The writer exits after storing the last number, and is replaced if it is killed. Source: docs/protocol/totem.md §4,
votequorum(5).
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from corosyncd.confinement.policy import Policy
from corosyncd.daemon.children.fork_server import ForkServer
from corosyncd.daemon.children.helper_process import HelperProcess
from corosyncd.daemon.system.start_error import StartError
from corosyncd.log.api import Logger
from corosyncd.totem.wire import MAXIMUM_RING_SEQUENCE

_LARGEST_NUMBER = 8
LARGEST_RING_ID = MAXIMUM_RING_SEQUENCE - 2
"""A starting node takes the next number, and its first ring needs one above that."""
EXIT_RING_STORE = 21
"""Exit status of a daemon that cannot store the ring sequence number."""


class StoreError(StartError):
    """A counter file cannot be read or written. The message includes its path."""

    def __init__(self, message: str) -> None:
        """This error is also raised at run time, and then stops the node."""
        super().__init__(message, EXIT_RING_STORE)


@dataclass(frozen=True, slots=True)
class CounterFile:
    """The file that stores one counter."""

    title: str
    """The counter's name in messages and in the writer's process title."""
    path: Path
    layout: struct.Struct
    largest: int

    def read(self) -> int | None:
        """Return the stored number, or None if the file is missing or has the wrong size. Raises StoreError."""
        try:
            content = self.path.read_bytes() if self.path.exists() else b""
        except OSError as error:
            raise self._unusable(error) from error
        if len(content) != self.layout.size:
            return None
        number: int = self.layout.unpack(content)[0]
        if number > self.largest:
            text = f"the {self.title} file {self.path} holds {number}, but the maximum is {self.largest}: remove the file"
            raise StoreError(text)
        return number

    def load(self) -> int:
        """Return the stored number, initialising a missing or wrongly sized file to 0. Raises StoreError."""
        number = self.read()
        if number is not None:
            return number
        try:
            with open(self.path, "wb", opener=partial(os.open, mode=0o600)) as file:
                file.write(self.layout.pack(0))
        except OSError as error:
            raise self._unusable(error) from error
        return 0

    def _unusable(self, error: OSError) -> StoreError:
        return StoreError(f"cannot use the {self.title} file {self.path}: {error.strerror}")


def ring_sequence(state_directory: Path, node_id: int) -> CounterFile:
    """Return the file that stores the sequence number of the node's last ring."""
    path = state_directory / f"ringid_{node_id}"
    return CounterFile("ring id", path, struct.Struct("=Q"), LARGEST_RING_ID)


def highest_expected_votes(state_directory: Path) -> CounterFile:
    """Return the file that stores the highest expected votes that this node has seen."""
    return CounterFile("expected votes", state_directory / "ev_tracking", struct.Struct("=I"), (1 << 32) - 1)


class PersistentCounter:
    """Sends numbers to the process that writes them."""

    def __init__(self, stored: CounterFile, fork_server: ForkServer, policy: Policy | None = None) -> None:
        """Raises StoreError if the file is unusable, or ServerGone."""
        self._stored = stored
        self.title = stored.title
        self.number = stored.load()
        """The most recent value."""
        try:
            self._file = os.open(stored.path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise StoreError(f"cannot write the {stored.title} file {stored.path}: {error.strerror}") from error
        self.process = HelperProcess(fork_server, stored.title, f"{__name__}:write_numbers", self._file, policy=policy)

    def store(self, number: int) -> None:
        """Send a number to the writer. Raises StoreError if the writer is so far behind that the socket buffer is full."""
        self.number = number
        try:
            self.process.socket.send(self._stored.layout.pack(number))
        except BlockingIOError as error:
            raise StoreError(f"the {self._stored.title} cannot be stored: the disk of {self._stored.path} is too slow") from error
        except OSError:
            pass  # The writer was killed. Its replacement gets the latest number.

    def watch(self, loop: asyncio.AbstractEventLoop, log: Logger, failed: Callable[[str], None]) -> None:
        """Restart the writer whenever it is killed. ``failed`` is called with the reason if the file becomes unwritable."""
        unwritable = f"the {self._stored.title} file {self._stored.path} cannot be written"
        self.process.watch(loop, log, lambda: self.store(self.number), lambda reason: failed(f"{unwritable}: {reason}"))

    def close(self) -> None:
        """Let the writer finish, and wait for it."""
        self.process.close()
        os.close(self._file)


def write_numbers(source: int, file: int) -> None:
    """Write each datagram to the file until the socket closes. On a write error, send back the reason and exit."""
    with socket.socket(fileno=source) as numbers:
        while content := numbers.recv(_LARGEST_NUMBER):
            try:
                if os.pwrite(file, content, 0) != len(content):
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            except OSError as error:
                numbers.send((error.strerror or str(error)).encode())
                return
