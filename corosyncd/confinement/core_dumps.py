"""Keeps a process that holds the key out of core dumps. Source: core(5)."""

from __future__ import annotations

import resource
from contextlib import suppress
from pathlib import Path


def forbid() -> None:
    """Also holds for the programs that this process executes.

    PR_SET_DUMPABLE would not, and it would hide the process's entries in /proc from an unprivileged owner.
    """
    # A pipe to a crash handler ignores every limit except 1, and no file fits into it.
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_CORE, (1, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    # If a dump is written all the same, it contains no memory.
    with suppress(OSError):
        Path("/proc/self/coredump_filter").write_bytes(b"0")
