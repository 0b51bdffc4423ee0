"""Identifies the host's current boot."""

from pathlib import Path
from typing import Final

BOOT_ID_FILE: Final = "/proc/sys/kernel/random/boot_id"


def boot_id() -> str:
    """Return the kernel's boot id, or "" if /proc does not show it; see proc(5)."""
    try:
        return Path(BOOT_ID_FILE).read_text().strip()
    except OSError:
        return ""
