"""Reads this host's DLM from the kernel."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from corosyncctl.guard.facts import Dlm

SERVICE: Final = "dlm"
LOCKSPACES: Final = Path("/sys/kernel/dlm")
SETTINGS: Final = Path("/sys/kernel/config/dlm/cluster")
"""dlm_controld puts the members' addresses here, and removes them when it exits."""
MOUNTS: Final = Path("/proc/self/mounts")
FILE: Final = Path("/etc/dlm/dlm.conf")


def lockspaces() -> list[str]:
    """Return the lockspaces in use."""
    return sorted(each.name for each in LOCKSPACES.glob("*"))


def read() -> Dlm | None:
    """Return DLM's state, or None if it is not running."""
    names = lockspaces()
    if not (names or any(SETTINGS.glob("comms/*"))):
        return None
    mounts: dict[str, list[str]] = {}
    for device, point, options in re.findall(r"^(\S+) (\S+) (?:gfs2|ocfs2) (\S+)", _text(MOUNTS) if names else "", re.MULTILINE):
        if "lock_nolock" not in options:
            mounts.setdefault(device, []).append(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), point))
    return Dlm(names, list(mounts.values()), sctp=_text(SETTINGS / "protocol").strip() == "1")


def fences_at_start() -> bool:
    """Return whether DLM's service is enabled, and fences the nodes that it has not seen."""
    from corosyncctl.cluster import init_system
    from corosyncctl.cluster.programs import NoReply

    is_off = re.search(r"^enable_(startup_)?fencing\s*=\s*0", _text(FILE), re.MULTILINE)
    try:
        return not is_off and bool(init_system.is_enabled(SERVICE))
    except NoReply:  # Only a start is affected, which needs the init system anyway.
        return True


def _text(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""
