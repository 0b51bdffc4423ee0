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
    """Starts the process. Raises OSError."""

    def __init__(self, fork_server: ForkServer, settings: Settings, policy: Callable[[Settings], Policy | None]) -> None:
        self._policy = policy
        self._process = HelperProcess(fork_server, "log", "corosyncd.log.sink:main", policy=policy(settings))
        self.settings = settings
        super().__init__(self._process.socket, settings)

    def watch(self, loop: asyncio.AbstractEventLoop) -> None:
        """From now on the process can be replaced, and is if it is killed."""
        self._process.watch(loop, self.logger, lambda: self.reconnect(self._process.socket), lambda _reason: None)

    def apply(self, settings: Settings) -> None:
        if settings.files == self.settings.files:
            super().apply(settings)
        else:
            self.settings = settings
            self.reopen()

    def reopen(self) -> None:
        """Open the log files again. Records keep their order."""
        self._process.replace(self._policy(self.settings))

    def close(self) -> None:
        """Wait until everything is written."""
        self._process.close()
