"""Publishes a supervised process's status as four keys under ``resources.process.<pid>.`` in the configuration map.

Losing the connection to the daemon does not affect the process. All keys are rewritten after reconnecting.

Source: sam_overview(3), docs/protocol/client-api.md §7.3.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from typing import Final

from coroipc.errors import CorosyncError
from libcmap import Cmap, Plain, ValueType
from libsam.policy import Policy, Settings
from libsam.supervision import Phase

STATES: Final[dict[Phase, str]] = {
    Phase.STOPPED: "stopped",
    Phase.WAITING: "waiting for quorum",
    Phase.RUNNING: "running",
}
"""The value of the ``state`` key for each phase. Other phases leave it unchanged."""
FAILED: Final = "failed"


class StatusKeys:
    """The status keys of one process, written by its supervisor."""

    def __init__(self, connect: Callable[[], Cmap], pid: int) -> None:
        """Connect; ``pid`` is the supervisor's. Raises LibraryError, TryAgain, AccessDenied."""
        self._connect = connect
        self._prefix = f"resources.process.{pid}."
        self._values: dict[str, Plain] = {}
        self.connection: Cmap | None = connect()
        """The connection to the map; None while disconnected."""

    def register(self, settings: Settings) -> None:
        """Write the initial keys before the first instance is forked. Raises the errors of ``Cmap.set``."""
        self._values = {
            "recovery": "restart" if settings.policy & Policy.RESTART else "quit",
            "poll_period": settings.interval_ms,
            "last_updated": time.monotonic_ns(),
            "state": STATES[Phase.STOPPED],
        }
        self.connection = self.connection or self._connect()
        self._write(self.connection, self._values)

    def touch(self) -> None:
        """Set ``last_updated`` to the current time."""
        self._update("last_updated", time.monotonic_ns())

    def show(self, state: str) -> None:
        """Set the ``state`` key if it has changed."""
        if self._values.get("state") != state:
            self._update("state", state)

    def remove(self) -> None:
        """Delete the keys, ignoring errors."""
        with contextlib.suppress(CorosyncError):
            self.connection = self.connection or self._connect()
            for name in self._values:
                self.connection.delete(self._prefix + name)

    def close(self) -> None:
        """Close the connection, leaving the keys in place."""
        if self.connection is not None:
            self.connection.close()
            self.connection = None

    def _update(self, name: str, value: Plain) -> None:
        self._values[name] = value
        if self.connection is not None:
            try:
                self._write(self.connection, {name: value})
                return
            except CorosyncError:
                self.close()  # The daemon has stopped, but may already have restarted.
        try:
            self.connection = self._connect()
            self._write(self.connection, self._values)
        except CorosyncError:
            self.close()  # The next update retries with all keys.

    def _write(self, cmap: Cmap, values: dict[str, Plain]) -> None:
        for name, value in values.items():
            cmap.set(self._prefix + name, value, ValueType.UINT64 if isinstance(value, int) else ValueType.STRING)
