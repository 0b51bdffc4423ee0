"""The producing side: hands records to the log process over a socket and never waits for it.

A record that the socket has no room for is dropped and counted; the count is logged as soon as there is room again. Nothing heavy
is imported here: the executive logs through this module.
"""

from __future__ import annotations

import os
import socket
import sys
import time
from collections.abc import Callable

from corosyncd.log.levels import BY_WORD, Priority
from corosyncd.log.records import Message, Record, Reopen, Where, pack
from corosyncd.log.settings import Settings


class Channel:
    """A process's way to the log process: filters, stamps and sends."""

    def __init__(self, sock: socket.socket, settings: Settings, clock: Callable[[], float] = time.time) -> None:
        """Takes the socket over (SOCK_SEQPACKET or SOCK_DGRAM) and tells the log process the settings."""
        sock.setblocking(False)
        self._socket = sock
        self._clock = clock
        self._pid = os.getpid()
        self._thresholds: dict[str, int] = {}
        self._waiting: list[Message] = []
        self.dropped = 0
        """Records lost since the last one that told of it."""
        self.apply(settings)

    def reconnect(self, sock: socket.socket) -> None:
        """The log process was killed: go on with the socket of the next one."""
        self._socket = sock
        self.apply(self.settings)

    def apply(self, settings: Settings) -> None:
        """Log by these settings from now on, here and in the log process."""
        self.settings = settings
        self._thresholds = {name: settings.threshold(name) for name in settings.subsystems}
        self._base = settings.threshold("")
        self._where_wanted = settings.fileline or settings.function_name
        # Only the newest settings matter.
        self._waiting = [message for message in self._waiting if not isinstance(message, Settings)]
        self._waiting.append(settings)
        self.flush()

    def reopen(self) -> None:
        """Let the log process close its files and open them again (their names are read anew)."""
        if not any(isinstance(message, Reopen) for message in self._waiting):
            self._waiting.append(Reopen())
        self.flush()

    def flush(self) -> bool:
        """Send what had no room: settings, a wish to reopen, the count of lost records. True where nothing waits any more."""
        while self._waiting:
            if not self._send(self._waiting[0]):
                return False
            self._waiting.pop(0)
        if self.dropped:
            text = f"{self.dropped} log records were dropped: the log process did not keep up"
            lost = Record(self._pid, self._clock(), "MAIN", Priority.WARNING, text, dropped=self.dropped)
            if not self._send(lost):
                return False
            self.dropped = 0
        return True

    def write(self, subsystem: str, level: str, text: str) -> None:
        """Send one record, if any target takes it; ``level`` is an upstream priority word, any other counts as an error."""
        priority = BY_WORD.get(level, Priority.ERROR)
        if priority > self._thresholds.get(subsystem, self._base):
            return
        where = _caller() if self._where_wanted else None
        if not self.flush() or not self._send(Record(self._pid, self._clock(), subsystem, priority, text, where)):
            self.dropped += 1

    def _send(self, message: Message) -> bool:
        try:
            self._socket.send(pack(message))
        except OSError:
            return False
        return True


def _caller() -> Where:
    """Where in the program this module was called, for fileline and function_name."""
    frame = sys._getframe(1)
    while frame.f_code.co_filename == __file__ and frame.f_back is not None:
        frame = frame.f_back
    return Where(os.path.basename(frame.f_code.co_filename), frame.f_code.co_name, frame.f_lineno)
