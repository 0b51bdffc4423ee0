"""What the configuration map shows of a supervised program: four keys below ``resources.process.<pid>.``

A map that goes away while the program runs is no reason to end it: all keys are written anew when the map is back.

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
"""The key ``state``; the other phases leave it as it is."""
FAILED: Final = "failed"


class StatusKeys:
    """The keys of one program, written by its supervisor."""

    def __init__(self, connect: Callable[[], Cmap], pid: int) -> None:
        """Connect; ``pid`` is the supervisor's. Raises LibraryError, TryAgain, AccessDenied."""
        self._connect = connect
        self._prefix = f"resources.process.{pid}."
        self._values: dict[str, Plain] = {}
        self.connection: Cmap | None = connect()
        """The connection, if there is one now."""

    def register(self, settings: Settings) -> None:
        """The first instance is about to be forked. Raises what cmap_set raises."""
        self._values = {
            "recovery": "restart" if settings.policy & Policy.RESTART else "quit",
            "poll_period": settings.interval_ms,
            "last_updated": time.monotonic_ns(),
            "state": STATES[Phase.STOPPED],
        }
        self.connection = self.connection or self._connect()
        self._write(self.connection, self._values)

    def touch(self) -> None:
        """The program has said something."""
        self._update("last_updated", time.monotonic_ns())

    def show(self, state: str) -> None:
        """The program has another state."""
        if self._values.get("state") != state:
            self._update("state", state)

    def remove(self) -> None:
        """The program has ended as it should."""
        with contextlib.suppress(CorosyncError):
            self.connection = self.connection or self._connect()
            for name in self._values:
                self.connection.delete(self._prefix + name)

    def close(self) -> None:
        """End the connection; the keys stay."""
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
                self.close()  # The daemon has gone, and may be back already.
        try:
            self.connection = self._connect()
            self._write(self.connection, self._values)
        except CorosyncError:
            self.close()  # The next update tries again, with all keys.

    def _write(self, cmap: Cmap, values: dict[str, Plain]) -> None:
        for name, value in values.items():
            cmap.set(self._prefix + name, value, ValueType.UINT64 if isinstance(value, int) else ValueType.STRING)
