"""The daemon's implementation of ``Machine``, based on /proc, a watchdog device and reboot(2).

Sources: proc(5), reboot(2), the kernel's watchdog-api.rst.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

from corosyncd.daemon.system.process import check
from corosyncd.daemon.system.watchdog_marker import WatchdogMarker
from corosyncd.engines.machine import Machine, Watchdog

_WDIOC_SETTIMEOUT: Final = 0xC0045706
_WDIOC_GETTIMEOUT: Final = 0x80045707
_SECONDS: Final = struct.Struct("=i")
_KEEP_ALIVE: Final = b"\0"
"""The byte written as a keepalive.

Any byte but the magic close character feeds the watchdog, as the ioctl does. Unlike the ioctl, a write also works on a regular
file that stands in for the device.
"""
_MAGIC_CLOSE: Final = b"V"
_RB_AUTOBOOT: Final = 0x01234567
_RB_POWER_OFF: Final = 0x4321FEDC
_libc = ctypes.CDLL(None, use_errno=True)


class WatchdogDevice:
    """An open watchdog device. If this process exits without ``disarm``, the timer keeps running."""

    def __init__(self, path: str, marker: WatchdogMarker | None = None) -> None:
        """Open the device, which starts the timer. Raises OSError."""
        self._descriptor = os.open(path, os.O_WRONLY | os.O_CLOEXEC | os.O_NONBLOCK)
        self._marker = marker

    def keep_alive(self) -> None:
        os.write(self._descriptor, _KEEP_ALIVE)

    def set_timeout(self, seconds: int) -> int | None:
        """Return the timeout in effect: the device's own if it cannot be set, or None if the file is not a watchdog."""
        in_force = self._negotiate_timeout(seconds)
        if self._marker is not None:
            with suppress(OSError):  # A full file system must not stop the keepalives.
                self._marker.write(in_force or seconds)
        return in_force

    def _negotiate_timeout(self, seconds: int) -> int | None:
        for request, value in ((_WDIOC_SETTIMEOUT, seconds), (_WDIOC_GETTIMEOUT, 0)):
            try:
                answer = fcntl.ioctl(self._descriptor, request, _SECONDS.pack(value))
            except OSError:
                continue
            in_force: int = _SECONDS.unpack(answer)[0]
            return in_force
        return None

    def disarm(self) -> None:
        try:
            os.write(self._descriptor, _MAGIC_CLOSE)
        finally:
            os.close(self._descriptor)
        if self._marker is not None:
            self._marker.clear()


class LocalMachine(Machine):
    """The machine that this process runs on."""

    def __init__(self, run_dir: str | None = None) -> None:
        self._marker = WatchdogMarker(run_dir) if run_dir else None

    def memory_used(self) -> int:
        sizes: dict[str, int] = {}
        for line in Path("/proc/meminfo").read_text(encoding="ascii").splitlines():
            name, _, rest = line.partition(":")
            sizes[name] = int(rest.split()[0])
        total = sizes["MemTotal"] + sizes["SwapTotal"]
        # Reclaimable caches count as free. Upstream counts all of "Cached", including shared memory and tmpfs.
        free = sizes["MemAvailable"] + sizes["SwapFree"]
        return (total - free) * 100 // total

    def load_15min(self) -> float:
        return os.getloadavg()[2]

    def library_has(self, library: str, function: str) -> bool:
        return hasattr(ctypes.CDLL(library), function)

    def open_watchdog(self, path: str) -> Watchdog:
        return WatchdogDevice(path, self._marker)

    def restart(self) -> None:
        check(_libc.reboot(_RB_AUTOBOOT))

    def power_off(self) -> None:
        check(_libc.reboot(_RB_POWER_OFF))
