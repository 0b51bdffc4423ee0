"""A service engine that sends SIGSTOP to a process at a chosen point of a sync round, to test hung engines."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from typing import ClassVar

from corosyncd.engines.engine import Description, Engine

IN_STEP = "stopping.in_step"
AT_ACTIVATION = "stopping.at_activation"
"""Keys holding the pid to stop in ``sync_process`` and in ``sync_activate``. No engine accepts requests at those points."""


class Stopping(Engine):
    """Service 8, the last to synchronise. The keys may name its own process."""

    description: ClassVar[Description] = Description(
        name="stopping",
        service_id=8,
        load_name="stopping",
        title="stops what a key names",
        synchronised=True,
        tracked=("stopping.",),
    )

    def sync_process(self) -> bool:
        """Stop the process in IN_STEP, if any."""
        self._stop(IN_STEP)
        return True

    def sync_activate(self) -> bool:
        """Stop the process in AT_ACTIVATION, if any."""
        self._stop(AT_ACTIVATION)
        return True

    def _stop(self, key: str) -> None:
        value = self.host.key(key)
        if value is not None:
            with suppress(ProcessLookupError):  # In later rounds, the stopped process has been killed.
                os.kill(int.from_bytes(value.data, "little"), signal.SIGSTOP)
