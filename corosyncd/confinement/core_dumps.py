"""Keeps a process that holds the key out of core dumps. Source: core(5)."""

from __future__ import annotations

import resource
from contextlib import suppress
from pathlib import Path


def forbid() -> None:
    """Disable core dumps for this process and for the programs that it executes.

    PR_SET_DUMPABLE would not survive exec, and would hide the process's /proc entries from an unprivileged owner.
    """
    # Use 1, not 0: it is the only limit honoured for dumps piped to a crash handler, and is too small for any core file.
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_CORE, (1, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    # If a dump is written anyway, it contains no memory.
    with suppress(OSError):
        Path("/proc/self/coredump_filter").write_bytes(b"0")
