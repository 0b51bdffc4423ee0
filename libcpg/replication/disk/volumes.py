"""Refuses a state directory whose volume is not mounted, since a bare mount point looks like a replica that never ran."""

from __future__ import annotations

import errno
import os
import re
from pathlib import Path
from typing import Final

FSTAB: Final = Path("/etc/fstab")
MOUNTS: Final = Path("/proc/self/mounts")


def check_mounted(directory: Path) -> None:
    """Raise OSError if fstab lists a mount point at or above ``directory`` that is not mounted.

    An automount counts as mounted. Entries above the mount that contains the directory do not matter, such as those that a
    container's image has inherited.
    """
    mounted = _mount_points(MOUNTS)
    if not mounted:
        return
    missing = {Path(os.path.realpath(point)) for point in _mount_points(FSTAB) - mounted}
    real = Path(os.path.realpath(directory))
    for folder in (real, *real.parents):
        if folder in mounted or folder == folder.parent:  # A chroot's own root is not in the table.
            return
        if folder in missing:
            problem = f"the state directory {directory} is on a volume that is not mounted; mount it, or remove it from {FSTAB}"
            raise OSError(errno.ENODEV, problem, str(folder))


def _mount_points(table: Path) -> set[Path]:
    """Read the second column of a file in the format of fstab(5). A table that cannot be read has none."""
    try:
        rows = [line.split() for line in table.read_bytes().splitlines()]
    except OSError:
        return set()
    points = [row[1] for row in rows if len(row) > 1 and not row[0].startswith(b"#") and row[1].startswith(b"/")]
    return {Path(os.fsdecode(re.sub(rb"\\([0-3][0-7]{2})", lambda octal: bytes([int(octal[1], 8)]), each))) for each in points}
