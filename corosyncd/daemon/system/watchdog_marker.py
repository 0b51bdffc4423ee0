"""A marker file that is non-empty while the watchdog is armed.

Opening the device restarts its timer, so a daemon restarted after a failure would cancel the reset. If it finds the marker
non-empty, it waits for the reset instead. The confined engine may write the file, but not create or remove it.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import Final

from corosyncd.daemon.system.process import STOP_SIGNALS
from corosyncd.daemon.system.start_error import StartError
from corosyncd.log.api import Logger
from corosyncd.log.boot_id import boot_id

TIMEOUTS_TO_WAIT: Final = 2.5
"""Number of watchdog timeouts to wait for a reset. Two-stage devices reset the host only after the timeout has expired twice."""
_UNKNOWN_BOOT: Final = "unknown"


class WatchdogMarker:
    """The marker file. It holds the timeout and also the boot id, because ``system.run_dir`` may survive a reboot."""

    def __init__(self, run_dir: str) -> None:
        self.path = Path(run_dir, "corosync.watchdog")

    def write(self, timeout_seconds: int) -> None:
        """Record that the watchdog is armed. Raises OSError."""
        # The content has a fixed length, so that one write replaces all of it.
        content = f"{timeout_seconds:10} {boot_id() or _UNKNOWN_BOOT:36}\n"
        with open(os.open(self.path, os.O_WRONLY | os.O_CREAT, 0o644), "w") as file:
            file.write(content)

    def clear(self) -> None:
        """Record that no reset is pending. Raises OSError."""
        with suppress(FileNotFoundError):
            os.close(os.open(self.path, os.O_WRONLY | os.O_TRUNC))

    def remove_if_clear(self) -> None:
        """Remove the file unless a reset is pending."""
        with suppress(OSError):
            if not self.path.stat().st_size:
                self.path.unlink()

    def wait_for_reset(self, log: Logger) -> bool:
        """Block until a pending reset is overdue, and return whether there was one.

        Stop signals must be blocked; one that arrives raises StartError.
        """
        try:
            timeout, armed_in = self.path.read_text().split()
            seconds = TIMEOUTS_TO_WAIT * int(timeout)
        except (OSError, ValueError):
            return False
        has_rebooted = armed_in != _UNKNOWN_BOOT and boot_id() not in (armed_in, "")
        pending = not has_rebooted and seconds > 0
        if pending:
            log.crit("watchdog_reset_pending", seconds=seconds)
            if signal.sigtimedwait(STOP_SIGNALS, seconds) is not None:
                raise StartError("stopped while waiting for the watchdog to reset this host", 1)
            log.error("watchdog_reset_missed")
        self.path.unlink(missing_ok=True)
        return pending
