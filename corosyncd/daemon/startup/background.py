"""Daemonises the process, while the foreground process waits to report whether startup succeeded.

Otherwise a service manager or script would see success from a daemon that is about to find another instance running.
"""

from __future__ import annotations

import os
import sys

EXIT_SILENT = 1
"""The foreground process's exit status if the daemon exits without reporting one."""


class StartupPipe:
    """The daemon's end of the pipe on which the foreground process waits for the result of startup."""

    def __init__(self, writer: int) -> None:
        """Forked children close the pipe, so that the foreground process does not wait for them to exit."""
        self._writer: int | None = writer
        os.register_at_fork(after_in_child=self._close)

    def report(self, status: int, message: str = "") -> None:
        """Make the foreground process print ``message`` and exit with ``status``. Only the first call has an effect."""
        if self._writer is not None:
            os.write(self._writer, bytes([status]) + message.encode())
            self._close()

    def _close(self) -> None:
        if self._writer is not None:
            os.close(self._writer)
            self._writer = None


def become_daemon() -> StartupPipe:
    """Continue in a new session without a terminal. The original process exits once the result is reported."""
    reader, writer = os.pipe()
    first = os.fork()
    if first:
        os.close(writer)
        os.waitpid(first, 0)
        _exit_with_result(reader)
    os.setsid()
    if os.fork():
        os._exit(0)
    os.close(reader)
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)
    if null > 2:
        os.close(null)
    return StartupPipe(writer)


def _exit_with_result(reader: int) -> None:
    with open(reader, "rb") as pipe:
        result = pipe.read() or bytes([EXIT_SILENT]) + b"corosyncd: the daemon ended before it had started: see its log"
    if len(result) > 1:
        print(result[1:].decode(errors="replace"), file=sys.stderr, flush=True)
    os._exit(result[0])
