"""Finds a running sbd and its disks by their processes, which needs neither its configuration nor an init system."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

PID_FILE: Final = Path("/run/sbd.pid")
PROCESSES: Final = Path("/proc")


def inquisitor() -> int | None:
    """Return the pid of sbd's main process, or None if its pid file names no running sbd."""
    with suppress(OSError, ValueError):
        pid = int(PID_FILE.read_text())
        if (PROCESSES / str(pid) / "comm").read_bytes() == b"sbd\n":
            return pid
    return None


def watched_disks(parent: int) -> int:
    """Count the processes of this sbd that have a slot on a disk. Such a process exits when its disk fails."""
    count = 0
    for process in PROCESSES.glob("[0-9]*"):
        with suppress(OSError):
            if f"\nPPid:\t{parent}\n".encode() in (process / "status").read_bytes():
                count += (process / "cmdline").read_bytes().startswith(b"sbd: watcher: /")
    return count
