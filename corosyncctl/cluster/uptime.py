"""How long this host has been running. Source: proc(5)."""

import os
import time
from pathlib import Path
from typing import Final

_START_TIME: Final = 19
"""The index in /proc/PID/stat, counted from the state."""


def uptime() -> float:
    """Return the seconds since init started, which in a container is later than the kernel did."""
    try:
        ticks = int(Path("/proc/1/stat").read_bytes().rpartition(b") ")[2].split()[_START_TIME])
    except OSError:  # hidepid
        ticks = 0
    return time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")
