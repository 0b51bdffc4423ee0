"""Describes the hardware and software of a run, which are needed to interpret its results."""

from __future__ import annotations

import os
import platform
import re
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from corosynclab.waiting import execute

PACKAGES = ("corosyncd", "uvloop", "msgpack", "posix_ipc")


def of_machine() -> dict[str, str]:
    """Return the hardware, the software versions and the current load average."""
    return {
        "cores": f"{len(os.sched_getaffinity(0))} of {os.cpu_count()}, {_processor()}",
        "kernel": platform.release(),
        "python": f"{platform.python_implementation()} {platform.python_version()}",
        "real-time priority": "permitted" if _realtime_permitted() else "not permitted",
        "load average before": load_average(),
        "corosyncd": ", ".join(f"{name} {_version(name)}" for name in PACKAGES),
        "upstream": _upstream(),
    }


def load_average() -> str:
    """Return the load averages over 1, 5 and 15 minutes."""
    return " ".join(f"{value:.2f}" for value in os.getloadavg())


def _realtime_permitted() -> bool:
    """Return whether real-time scheduling is permitted, by switching to it briefly."""
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(os.sched_get_priority_min(os.SCHED_RR)))
    except OSError:
        return False
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    return True


def _processor() -> str:
    found = re.search(r"^model name\s*:\s*(.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return found[1] if found else platform.machine()


def _version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "not installed"


def _upstream() -> str:
    lines = execute("corosync", "-v").stdout.splitlines()
    found = re.search(r"version '([^']+)'", lines[0] if lines else "")
    return f"corosync {found[1]}" if found else "corosync of unknown version"
