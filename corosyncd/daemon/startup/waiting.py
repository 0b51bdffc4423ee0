"""Waits for the prerequisites of startup, such as the node's own name or address."""

from __future__ import annotations

import gc
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from types import FrameType
from typing import Final, NoReturn

from corosyncd.config.problems import LoadedConfiguration
from corosyncd.config.resolver import RETRY_SECONDS
from corosyncd.daemon.startup import background
from corosyncd.daemon.startup.early_log import EarlyLog
from corosyncd.daemon.system.notify import notify
from corosyncd.daemon.system.pid_lock import PidLock
from corosyncd.daemon.system.process import STOP_SIGNALS
from corosyncd.log.text import one_line

EXTENSION_SECONDS: Final = 600
"""Seconds by which each attempt extends systemd's start timeout, equal to the unit's limit for a whole start."""
REASONS_LISTED: Final = 5


class Stopped(BaseException):
    """A signal has ended the wait."""


class _StopHandler:
    """Interrupts the wait with Stopped, and remembers the signal, because Python discards exceptions raised in a finaliser."""

    def __init__(self) -> None:
        self.received = False

    def __call__(self, _number: int, _frame: FrameType | None) -> NoReturn:
        self.received = True
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        raise Stopped

    def check(self) -> None:
        if self.received:
            raise Stopped


def must_wait(outcome: LoadedConfiguration) -> bool:
    """Whether the file is valid, but the node cannot start yet."""
    return not outcome.errors and outcome.local is None


def wait(
    outcome: LoadedConfiguration,
    read: Callable[[], LoadedConfiguration],
    log: EarlyLog,
    caller: background.StartupPipe | None,
) -> LoadedConfiguration:
    """Reread the configuration until the node can start or the file has errors. Raises Stopped or StartError.

    The pid file is held meanwhile, so that the daemon can be stopped and a second one is refused.
    """
    folders = [outcome.settings["state_dir"], outcome.settings["log_dir"]] if outcome.settings else []
    for folder in (log.pid_file.parent, *map(Path, folders)):
        with suppress(OSError):  # Startup reports the error later.
            folder.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        stack.callback(PidLock(log.pid_file).release)
        stack.callback(notify, "STATUS=")  # systemd shows the last status of a stopped unit too.
        stop = _StopHandler()
        for number in STOP_SIGNALS:
            stack.callback(signal.signal, number, signal.signal(number, stop))
        try:
            while must_wait(outcome):
                _report(outcome, log, caller)
                gc.collect(1)  # Automatic collection is off, and the wait may last for days.
                stop.check()
                time.sleep(RETRY_SECONDS)
                outcome = read()
                stop.check()
        except Stopped:
            log.stopped()
            raise
    return outcome


def _report(outcome: LoadedConfiguration, log: EarlyLog, caller: background.StartupPipe | None) -> None:
    reasons = list(dict.fromkeys(problem.message for problem in outcome.awaited))
    more = f" and {len(reasons) - REASONS_LISTED} more" if len(reasons) > REASONS_LISTED else ""
    reason = one_line(", ".join(reasons[:REASONS_LISTED]) + more)
    notify(f"STATUS=Waiting for {reason}\nEXTEND_TIMEOUT_USEC={EXTENSION_SECONDS * 1_000_000}")
    if log.waiting(reason):
        print(f"corosyncd: waiting for {reason}", file=sys.stderr)
    if caller is not None:
        caller.report(0, f"corosyncd: waiting in the background for {reason}")
