"""The log targets: stderr, log files and syslog. These are the only logging writes that may block.

A full disk or a dead syslog never raises an exception. A log file reports its lost lines on the next successful write.
"""

from __future__ import annotations

import os
import socket
from typing import Final

from corosyncd.log.layout import syslog_timestamp
from corosyncd.log.levels import syslog_level

SYSLOG_SOCKET: Final = "/dev/log"
SYSLOG_TIMEOUT: Final = 1.0
"""Seconds that a stalled syslog may hold up the other targets for one line."""


class LogFile:
    """An append-only log file that can be reopened after rotation. Only its owner may write it, whatever the umask."""

    def __init__(self, path: str) -> None:
        """Create the target. The file is opened on the first write, or by ``reopen``."""
        self.path = path
        self._lost = 0
        self._descriptor = -1

    def reopen(self) -> str:
        """Reopen the file. Return upstream's error message on failure, otherwise an empty string."""
        self.close()
        try:
            self._descriptor = os.open(self.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC | os.O_NOCTTY, 0o644)
        except OSError as error:
            return f"Can't open logfile '{self.path}' for reason: {error.strerror} ({error.errno})"
        return ""

    def write(self, lines: list[str]) -> None:
        """Append lines, preceded by the number of lost lines if earlier writes have failed."""
        head = [f"{self._lost} lines were lost here: the file could not be written"] if self._lost else []
        if (self._descriptor >= 0 or not self.reopen()) and write_lines(self._descriptor, head + lines):
            self._lost = 0
        else:
            self._lost += len(lines)

    def close(self) -> None:
        """Close the file if it is open."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1


class Syslog:
    """The local syslog socket. It connects on demand, and reconnects after the syslog daemon restarts."""

    def __init__(self, path: str = SYSLOG_SOCKET) -> None:
        """``path`` is the path of the syslog socket."""
        self._path = path
        self._socket: socket.socket | None = None

    def write(self, lines: list[str], facility: int, priority: int, seconds: float) -> None:
        """Send one datagram per line, with a numeric ``facility`` and ``priority``."""
        head = f"<{facility << 3 | syslog_level(priority)}>{syslog_timestamp(seconds)} "
        for line in lines:
            datagram = (head + line).encode("utf-8", "surrogateescape")
            if not self._send(datagram):
                self._send(datagram)

    def _send(self, datagram: bytes) -> bool:
        """Send a datagram. Return False if it is worth retrying on a new connection."""
        try:
            if self._socket is None:
                self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
                self._socket.settimeout(SYSLOG_TIMEOUT)
                self._socket.connect(self._path)
            self._socket.send(datagram)
        except TimeoutError:
            pass  # syslog is running but stalled, so a retry would double the delay.
        except OSError:
            self.close()
            return False
        return True

    def close(self) -> None:
        """Close the socket if it is open."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def write_lines(descriptor: int, lines: list[str]) -> bool:
    """Write lines, in one system call if possible. Return False on error."""
    view = memoryview("".join(f"{line}\n" for line in lines).encode("utf-8", "surrogateescape"))
    try:
        while view:
            view = view[os.write(descriptor, view) :]
    except OSError:
        return False
    return True
