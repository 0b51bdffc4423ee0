"""Logging for a daemon that has no log process yet, because its startup is waiting or has failed."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Final

from corosyncd import UPSTREAM_RELEASE
from corosyncd.config.helper import in_child
from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.settings import default_state_directory
from corosyncd.daemon.announce_exit import DEFAULT_PID_FILE, configured_pid_file
from corosyncd.daemon.system.notify import notify
from corosyncd.daemon.system.pid_lock import is_held
from corosyncd.log.api import make_logger
from corosyncd.log.event import LogEvent
from corosyncd.log.levels import BY_WORD
from corosyncd.log.records import Record
from corosyncd.log.settings import from_keys
from corosyncd.log.text import one_line

REASONS_LOGGED: Final = 20


def _pid_file_of(config_file: str) -> Path:
    """Return the configured pid file. A child reads the file, so that any key in it never reaches this process's children."""
    try:
        answer, _status = in_child(lambda: os.fsencode(configured_pid_file(config_file)))
    except OSError:
        answer = b""
    return Path(os.fsdecode(answer) or DEFAULT_PID_FILE)


class EarlyLog:
    """Writes to whichever of the flight record, the log file and syslog can be opened. The caller handles stderr."""

    def __init__(self, outcome: LoadedConfiguration, config_file: str, lock_file: Path | None) -> None:
        """``outcome`` may have errors. If the file could not be parsed, the default settings apply."""
        known = outcome.settings
        if lock_file is None:
            lock_file = Path(known["run_dir"], "corosync.pid") if known else _pid_file_of(config_file)
        self.pid_file = lock_file.absolute()
        state_directory = os.path.abspath(known["state_dir"] if known else default_state_directory())
        settings, _complaints = from_keys(outcome.keys, known.get("log_dir", ""), state_directory)
        # Under systemd, stderr already goes to the journal.
        self._settings = replace(settings, to_syslog=settings.to_syslog and "JOURNAL_STREAM" not in os.environ)
        self._events: list[LogEvent] = []
        self._logger = make_logger(self._events.append)
        self.started = False
        """Whether the start has been logged."""

    def waiting(self, reason: str) -> bool:
        """Log why startup is waiting, at most once a minute per reason. Return whether it was logged."""
        self._begin()
        self._logger.throttled(time.monotonic(), reason).warning("start_waiting", reason=reason)
        return self._write()

    def stopped(self) -> None:
        """Log that a signal has ended the wait."""
        self._logger.notice("daemon_exiting", status=0, reason="")
        self._write()

    def refused(self, reasons: Sequence[str], status: int) -> None:
        """Log that startup was refused.

        Nothing is logged if another daemon is running, because its log would then appear to show that it had exited.
        """
        notify(f"STATUS={one_line(reasons[0])}")
        if is_held(self.pid_file):
            return
        self._begin()
        for reason in reasons[1:REASONS_LOGGED]:
            self._logger.error("start_refused", reason=reason)
        self._logger.error("daemon_exiting", status=status, reason=reasons[0])
        self._write()

    def _begin(self) -> None:
        if not self.started:
            self.started = True
            self._logger.notice("daemon_starting", version=UPSTREAM_RELEASE)

    def _write(self) -> bool:
        """Open the targets and close them again, so that no thread or descriptor is left when the daemon forks."""
        if not self._events:
            return False
        from corosyncd.log.sink import Sink  # Import late, because a successful start never needs these modules.
        from corosyncd.log.targets import Syslog

        with closing(Sink(self._settings, lambda _lines: None, Syslog())) as sink:
            for each in self._events:
                priority = BY_WORD[each.level]
                sink.write(Record(os.getpid(), time.time(), each.subsystem, priority, each.text, None, 0, each.name, each.fields))
        self._events.clear()
        return True
