"""The watchdog device, which is fed only while the executive is responsive.

A running wd process does not prove that the node is healthy, so each keepalive follows a round trip to the executive. A reply
that takes longer than half the timeout is ignored.

Source: docs/protocol/services.md §6.7.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

from corosyncd.config.defaults import default_number, default_text
from corosyncd.engines.engine import Host
from corosyncd.engines.machine import Watchdog
from corosyncd.icmap.values import Value

DEFAULT_TIMEOUT: Final = default_number("resources.watchdog_timeout")
TIMEOUTS: Final = range(2, 121)
ASK: Final = "watchdog"
"""The token of the probe timer."""
_OFF: Final = ("", "off")


class WatchdogTimer:
    """Manages the watchdog device, if any. ``timeout`` is the configured value in seconds; the device may use another."""

    def __init__(self, host: Host, timeout: int) -> None:
        self._host = host
        self._device: Watchdog | None = None
        self._feeding = True
        self.timeout = timeout
        self._half = timeout / 2

    def open(self, configured: Value | None) -> None:
        """Open the device named by ``resources.watchdog_device``. As in Corosync, the node runs even if there is none."""
        path = default_text("resources.watchdog_device") if configured is None else str(configured.python())
        if path in _OFF:
            self._host.logger.warning("watchdog_off", explicit=configured is not None)
            return
        try:
            self._device = self._host.machine.open_watchdog(path)
            self._device.keep_alive()
        except OSError as error:
            self._host.logger.warning("watchdog_unusable", device=path, reason=error.strerror or str(error))
            self._device = None
            return
        self._host.logger.info("watchdog_armed", device=path)
        self.set_timeout(self.timeout)

    def set_timeout(self, seconds: int) -> None:
        """Change the timeout, with immediate effect."""
        self.timeout = seconds
        self._half = seconds / 2
        if self._device is None:
            return
        in_force = self._device.set_timeout(seconds)
        if in_force != seconds:
            self._host.logger.warning("watchdog_timeout_rejected", requested=seconds, seconds=in_force)
            self._half = (in_force or seconds) / 2
        self.ask()

    def ask(self) -> None:
        """Probe the executive with an empty key change, and schedule the next probe."""
        if self._device is not None and self._feeding:
            self._host.change_keys([], (ASK, self._host.now()))
            self._host.after(self._half, ASK)

    def answered(self, token: Hashable) -> None:
        """Feed the watchdog if the executive's reply to this probe came in time."""
        assert isinstance(token, tuple)
        if self._device is None or not self._feeding:
            return
        late = self._host.now() - token[1]
        if late > self._half:
            self._host.logger.error("watchdog_keepalive_skipped", seconds=late)
            return
        try:
            self._device.keep_alive()
        except OSError as error:
            self._host.logger.error("watchdog_keepalive_failed", reason=error.strerror)

    def stop_feeding(self) -> None:
        """Stop sending keepalives, so that the device, if there is one, resets the machine."""
        if self._feeding:
            self._feeding = False
            self._host.cancel(ASK)
            self._host.logger.alert("watchdog_keepalive_stopped")

    def disarm(self) -> None:
        """Disarm and close the device for a clean shutdown."""
        if self._device is not None:
            device, self._device = self._device, None
            try:
                device.disarm()
            except OSError as error:
                self._host.logger.error("watchdog_disarm_failed", reason=error.strerror)
