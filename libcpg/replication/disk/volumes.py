"""Refuses a state directory whose volume is not mounted, since a bare mount point looks like a replica that never ran."""

from __future__ import annotations

import errno
import os
import re
from collections import defaultdict
from pathlib import Path
from typing import Final

FSTAB: Final = Path("/etc/fstab")
MOUNTS: Final = Path("/proc/self/mountinfo")


def check_mounted(directory: Path) -> None:
    """Raise OSError if fstab lists a mount point at or above ``directory`` that is not mounted.

    An automount counts as mounted. Entries above the mount that contains the directory do not matter, such as those that a
    container's image has inherited.
    """
    listed = {_path(row[1]) for row in _rows(FSTAB) if len(row) > 1 and row[1].startswith(b"/") and row[0] != row[1]}
    if not listed or not (mounted := _mounted()):
        return
    missing = {Path(os.path.realpath(point)) for point in listed - mounted}
    real = Path(os.path.realpath(directory))
    for folder in (real, *real.parents):
        if folder in mounted or folder == folder.parent:  # A chroot's own root is not in the table.
            return
        if folder in missing:
            problem = f"the state directory {directory} is on a volume that is not mounted; mount it, or remove it from {FSTAB}"
            raise OSError(errno.ENODEV, problem, str(folder))


def _mounted() -> set[Path]:
    """Return the mount points, except for directories that are bound onto themselves, as in a hardened systemd unit."""
    mounts = [(row[2], _path(row[3]), _path(row[4])) for row in _rows(MOUNTS)]
    by_point = defaultdict(list)
    for device, root, point in mounts:
        by_point[device, point].append(root)
    return {
        point
        for device, root, point in mounts
        if not any(each / point.relative_to(parent) == root for parent in point.parents for each in by_point[device, parent])
    }


def _rows(table: Path) -> list[list[bytes]]:
    """Split a table into its fields. One that cannot be read is empty."""
    try:
        return [row for row in map(bytes.split, table.read_bytes().splitlines()) if row and not row[0].startswith(b"#")]
    except OSError:
        return []


def _path(field: bytes) -> Path:
    return Path(os.fsdecode(re.sub(rb"\\([0-3][0-7]{2})", lambda octal: bytes([int(octal[1], 8)]), field)))
