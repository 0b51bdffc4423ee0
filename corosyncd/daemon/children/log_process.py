"""The executive's channel to the log process.

A confined process cannot gain access to another file, so a new process takes over whenever the files change or are rotated.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from corosyncd.confinement.policy import Policy
from corosyncd.daemon.children.fork_server import ForkServer
from corosyncd.daemon.children.helper_process import HelperProcess
from corosyncd.log.producer import Channel
from corosyncd.log.settings import Settings


class LogProcess(Channel):
    """Starts the log process and sends records to it. The constructor raises OSError."""

    def __init__(self, fork_server: ForkServer, settings: Settings, policy: Callable[[Settings], Policy | None]) -> None:
        self._policy = policy
        self._process = HelperProcess(fork_server, "log", "corosyncd.log.sink:main", policy=policy(settings))
        self.settings = settings
        super().__init__(self._process.socket, settings)

    def watch(self, loop: asyncio.AbstractEventLoop) -> None:
        """Start supervising the log process: restart it if it is killed, and allow ``reopen`` to replace it."""
        self._process.watch(loop, self.logger, lambda: self.reconnect(self._process.socket), lambda _reason: None)

    def apply(self, settings: Settings) -> None:
        if settings.files == self.settings.files:
            super().apply(settings)
        else:
            self.settings = settings
            self.reopen()

    def reopen(self) -> None:
        """Reopen the log files, preserving the order of records."""
        self._process.replace(self._policy(self.settings))

    def close(self, timeout: float | None = None) -> None:
        """Wait until everything is written, or ``timeout`` seconds have passed."""
        self._process.close(timeout)
