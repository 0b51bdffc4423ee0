"""Detects the systemd unit of version 0.1.0, which an upgrade with pip leaves in place."""

from __future__ import annotations

from pathlib import Path
from typing import Final

INSTALLED_UNIT: Final = Path("/etc/systemd/system/corosync.service")


def warning(unit: Path = INSTALLED_UNIT) -> str:
    """Return a warning if the outdated unit is installed, otherwise an empty string."""
    try:
        lines = unit.read_text(errors="replace").splitlines()
    except OSError:
        return ""
    if lines[:1] != ["# Installed by corosyncctl."] or "Restart=on-failure" not in lines:
        return ""
    return f"{unit} is outdated: it restarts a failed daemon, which defeats fencing; run 'corosyncctl install' to replace it"
