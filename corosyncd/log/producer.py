"""The producer side of logging, which sends records to the log process without ever blocking.

A record that does not fit in the socket buffer is dropped and counted. The count is logged as soon as there is room.
"""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable

from corosyncd.log.api import make_logger
from corosyncd.log.event import LogEvent
from corosyncd.log.levels import BY_WORD, Priority
from corosyncd.log.records import Message, Record, pack
from corosyncd.log.settings import ALWAYS_RECORDED, Settings


class Channel:
    """A connection to the log process, which filters, timestamps and sends events."""

    def __init__(self, sock: socket.socket, settings: Settings, clock: Callable[[], float] = time.time) -> None:
        """Take ownership of the socket (SOCK_SEQPACKET or SOCK_DGRAM), and send the settings to the log process."""
        sock.setblocking(False)
        self._socket = sock
        self._clock = clock
        self._pid = os.getpid()
        self._thresholds: dict[str, int] = {}
        self.logger = make_logger(self._emit, enabled=self.enabled)
        self.dropped = 0
        """The number of dropped records not yet reported."""
        self.apply(settings)

    def reconnect(self, sock: socket.socket) -> None:
        """Switch to the socket of a new log process."""
        self._socket = sock
        self.apply(self.settings)

    def apply(self, settings: Settings) -> None:
        """Apply new settings, both here and in the log process."""
        self.settings = settings
        self._thresholds = {name: settings.threshold(name) for name in (*settings.subsystems, *ALWAYS_RECORDED.values())}
        self._base = settings.threshold("")
        self._where_wanted = settings.fileline or settings.function_name
        self._settings_sent = False
        self.flush()

    def flush(self) -> bool:
        """Send any pending settings and the count of dropped records. Return True if nothing remains pending."""
        self._settings_sent = self._settings_sent or self._send(self.settings)
        if not self._settings_sent:
            return False
        if self.dropped:
            text = f"{self.dropped} log records were dropped: the log process did not keep up"
            lost = Record(self._pid, self._clock(), "MAIN", Priority.WARNING, text, dropped=self.dropped)
            if not self._send(lost):
                return False
            self.dropped = 0
        return True

    def enabled(self, subsystem: str, level: str) -> bool:
        """Return whether any target takes this level from this subsystem."""
        return BY_WORD[level] <= self._thresholds.get(subsystem, self._base)

    def _emit(self, event: LogEvent) -> None:
        if not self.enabled(event.subsystem, event.level):
            return  # Events forwarded from the ring or an engine are still unfiltered, as neither knows the log settings.
        where = event.where if self._where_wanted else None
        record = Record(
            self._pid, self._clock(), event.subsystem, BY_WORD[event.level], event.text, where, 0, event.name, event.fields
        )
        if not self.flush() or not self._send(record):
            self.dropped += 1

    def _send(self, message: Message) -> bool:
        try:
            self._socket.send(pack(message))
        except OSError:
            return False
        return True
