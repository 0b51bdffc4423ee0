"""What an engine may ask of the machine that it runs on: readings, the watchdog, and to be restarted or powered off.

Engines have no I/O: their host gives them one of these as ``host.machine`` (the daemon's is
``corosyncd.daemon.engine_process.machine``).
"""

from __future__ import annotations

from typing import Protocol


class Watchdog(Protocol):
    """A watchdog timer that runs: unless it is told to go on in time, it resets the machine."""

    def keep_alive(self) -> None:
        """Begin the timeout anew. Raises OSError."""

    def set_timeout(self, seconds: int) -> int | None:
        """Wish for another timeout; the one in force, None where the device does not say."""

    def disarm(self) -> None:
        """Stop the timer and close the device ("magic close"). Raises OSError."""


class Machine:
    """The engines' interface to the operating system. Any method may raise OSError; this base class supports none."""

    def memory_used(self) -> int:
        """Return the percentage of RAM and swap in use, excluding reclaimable caches."""
        raise OSError("no machine")

    def load_15min(self) -> float:
        """The load average over fifteen minutes."""
        raise OSError("no machine")

    def open_watchdog(self, path: str) -> Watchdog:
        """Open a watchdog device, which starts its timer."""
        raise OSError("no machine")

    def restart(self) -> None:
        """Reboot immediately, without a clean shutdown."""
        raise OSError("no machine")

    def power_off(self) -> None:
        """Power off immediately, without a clean shutdown."""
        raise OSError("no machine")
