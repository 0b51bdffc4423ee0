"""An engine's access to the local machine: resource usage, the watchdog, reboot and power-off.

Engines do no I/O themselves, so their host provides this interface as ``host.machine``. The daemon's implementation is in
``corosyncd.daemon.engine_process.machine``.
"""

from __future__ import annotations

from typing import Protocol


class Watchdog(Protocol):
    """A running watchdog timer, which resets the machine unless it is fed in time."""

    def keep_alive(self) -> None:
        """Restart the timer. Raises OSError."""

    def set_timeout(self, seconds: int) -> int | None:
        """Request a new timeout. Return the timeout in effect, or None if the device does not report it."""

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

    def library_has(self, library: str, function: str) -> bool:
        """Return whether an installed C library, given by its soname, has a function."""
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
