"""The log process, which writes the daemon's records to stderr, files and syslog until the daemon exits.

It is a separate process so that a slow disk or syslog never stalls the ring.
"""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Callable
from functools import partial

from corosyncd.log.flight_recorder import FlightRecorder
from corosyncd.log.layout import Target, renderer
from corosyncd.log.levels import Priority
from corosyncd.log.origin import compiled_call_sites
from corosyncd.log.records import MAXIMUM_DATAGRAM, Record, parse
from corosyncd.log.settings import Settings
from corosyncd.log.targets import LogFile, Syslog, write_lines
from corosyncd.log.text import one_line

STDERR = 2
OWN_SUBSYSTEM = "MAIN"


class Sink:
    """Filters records according to the settings, and writes them to the targets."""

    def __init__(
        self, settings: Settings, write_stderr: Callable[[list[str]], object], syslog: Syslog, journal: bool = False
    ) -> None:
        """``journal`` means that stderr, like syslog, is connected to systemd's journal."""
        self._journal = journal
        self._write_stderr = write_stderr
        self._syslog = syslog
        self._files: dict[str, LogFile] = {}
        self._recorder: FlightRecorder | None = None
        self._recorder_failure = ""
        self.apply(settings)

    def apply(self, settings: Settings) -> None:
        """Apply new settings, opening the log files that they name and closing the others."""
        self._settings = settings
        self._render = renderer(settings)
        if (settings.recorded >= 0) != (self._recorder is not None):
            if self._recorder is not None:
                self._recorder.close()
            self._recorder = FlightRecorder(settings.state_directory) if settings.recorded >= 0 else None
        wanted = set(settings.files)
        for path in self._files.keys() - wanted:
            self._files.pop(path).close()
        for path in sorted(wanted - self._files.keys()):
            self._files[path] = LogFile(path)
            self._open(self._files[path])

    def take(self, datagram: bytes) -> None:
        """Handle one datagram. A malformed one is ignored."""
        try:
            message = parse(datagram)
        except ValueError:
            return
        if isinstance(message, Record):
            self.write(message)
        else:
            self.apply(message)

    def write(self, record: Record) -> None:
        """Write a record to every target that accepts it."""
        settings = self._settings
        own = settings.of(record.subsystem)
        if record.where is None and (settings.fileline or settings.function_name):
            record = record._replace(where=compiled_call_sites().get(record.event))
        if self._recorder is not None and settings.records(record.event, record.priority):
            self._recorder.take(record)
        to_stderr = settings.to_stderr and record.priority <= own.file_threshold()
        if self._journal:
            # Both stderr and syslog reach the journal, so use only one of them. Without syslog, always send errors to stderr, so
            # that 'systemctl status' shows them even if the log goes only to a file.
            to_stderr = not settings.to_syslog and (to_stderr or record.priority <= Priority.ERROR)
        if to_stderr:
            self._write_stderr(self._render(record, Target.STDERR))
        if record.priority <= own.file_threshold():
            file = self._files.get(own.logfile) if own.to_logfile else None
            if file is not None:
                file.write(self._render(record, Target.FILE))
        if settings.to_syslog and record.priority <= own.syslog_threshold():
            lines = self._render(record, Target.SYSLOG)
            self._syslog.write(lines, own.syslog_facility, record.priority, record.seconds)
        if self._recorder is not None and (failure := self._recorder.failure) != self._recorder_failure:
            self._recorder_failure = failure
            if failure:
                self.write(Record(os.getpid(), time.time(), OWN_SUBSYSTEM, Priority.ERROR, one_line(failure)))

    def close(self) -> None:
        """Close all targets."""
        if self._recorder is not None:
            self._recorder.close()
        for file in self._files.values():
            file.close()
        self._syslog.close()

    def _open(self, file: LogFile) -> None:
        fault = file.reopen()
        if fault:
            self.write(Record(os.getpid(), time.time(), OWN_SUBSYSTEM, Priority.ERROR, one_line(fault)))


def _stderr_is_journal() -> bool:
    """Return whether stderr is connected to the journal. Source: systemd.exec(5), JOURNAL_STREAM."""
    try:
        status = os.fstat(STDERR)
    except OSError:
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def main(descriptor: int) -> None:
    """Write records until the socket's peer closes it. The first message contains the settings."""
    sink = Sink(Settings(), partial(write_lines, STDERR), Syslog(), _stderr_is_journal())
    with socket.socket(fileno=descriptor) as sock:
        sock.setblocking(True)
        while True:
            try:
                datagram = sock.recv(MAXIMUM_DATAGRAM)
            except ConnectionError:
                break
            if not datagram:
                break
            sink.take(datagram)
        sink.close()  # Close the targets before the socket, because closing the socket starts the next log process.
