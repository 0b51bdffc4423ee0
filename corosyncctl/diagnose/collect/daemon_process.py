"""Reads the state of the daemon's main process from /proc, which works for Corosync too. Sources: proc(5), sched(7)."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final, NamedTuple

_REPLACED: Final = re.compile(r" (/(?!dev/|memfd:|SYSV)\S.*) \(deleted\)$", re.MULTILINE)


class DaemonProcess(NamedTuple):
    """The process that holds the pid file. None means that this user may not read a value."""

    real_time: bool
    memory_locked: bool
    replaced: tuple[str, ...] | None = ()
    """The names of the programs and libraries that were replaced on disk since it loaded them."""
    security_context: str | None = None


def inspect(run_dir: Path, proc: Path = Path("/proc")) -> DaemonProcess | None:
    """Return None if the pid file does not lead to a daemon, as in another pid namespace."""
    try:
        pid = int((run_dir / "corosync.pid").read_text())
        policy = os.sched_getscheduler(pid) & ~os.SCHED_RESET_ON_FORK
    except (OSError, ValueError, OverflowError):
        return None
    status, maps, context = (_read(proc / str(pid) / name) for name in ("status", "maps", "attr/current"))
    if not status or not status.startswith("Name:\tcorosync"):
        return None
    code = "\n".join(line for line in (maps or "").splitlines() if " r-xp " in line)
    return DaemonProcess(
        real_time=policy in (os.SCHED_RR, os.SCHED_FIFO),
        memory_locked=re.search(r"^VmLck:\s+[1-9]", status, re.MULTILINE) is not None,
        replaced=tuple(sorted({os.path.basename(path) for path in _REPLACED.findall(code)})) if maps else None,
        security_context=context and context.strip("\0\n"),
    )


def _read(file: Path) -> str | None:
    try:
        return file.read_text(errors="replace")
    except OSError:
        return None
