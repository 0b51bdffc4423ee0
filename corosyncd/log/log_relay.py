"""Carries log events, one per datagram, from an engine process to the executive, which passes them to the log process."""

from __future__ import annotations

import socket
from typing import Final

from corosyncd.log.event import LogEvent
from corosyncd.log.levels import BY_WORD, WORDS
from corosyncd.log.records import MAXIMUM_DATAGRAM, Record, pack, parse

EVENTS_AT_ONCE: Final = 64
"""Events read per call, so that a noisy engine cannot stall the executive."""


def log_channel() -> tuple[socket.socket, socket.socket]:
    """Return the executive's end and the engine's end of a new relay."""
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)


class LogWriter:
    """The engine's end of the relay. An event that does not fit in the socket is dropped, and the next event reports the loss."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._lost = 0

    def write(self, event: LogEvent) -> None:
        """Send one event. The executive adds the pid, the time and the subsystem."""
        text = f"{event.text} ({self._lost} earlier messages were lost)" if self._lost else event.text
        record = Record(0, 0.0, "", BY_WORD[event.level], text, event.where, event=event.name, fields=event.fields)
        try:
            self._socket.send(pack(record))
            self._lost = 0
        except OSError:
            self._lost += 1


def read_events(sock: socket.socket, subsystem: str) -> list[LogEvent] | None:
    """Return the events waiting at the executive's end, or None once the engine's end is closed and drained."""
    events: list[LogEvent] = []
    while len(events) < EVENTS_AT_ONCE:
        try:
            datagram = sock.recv(MAXIMUM_DATAGRAM)
        except BlockingIOError:
            break
        except OSError:
            datagram = b""
        if not datagram:
            return events or None
        events.append(parse_event(datagram, subsystem))
    return events


def parse_event(datagram: bytes, subsystem: str) -> LogEvent:
    """Decode an engine's datagram. A malformed one becomes a warning."""
    try:
        record = parse(datagram)
    except ValueError:
        record = None
    if not isinstance(record, Record):
        return LogEvent(subsystem, "warning", f"an engine sent a malformed log event ({len(datagram)} bytes)")
    return LogEvent(subsystem, WORDS[record.priority], record.text, record.event, record.fields, record.where)
