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
_MOUNTS_A_PART: Final = re.compile(rb"bind|btrfs|subvol|subdir")
"""Matches the type or the options of an entry that may mount a directory of a file system, rather than its root."""


def check_mounted(directory: Path) -> None:
    """Raise OSError if fstab lists a mount point at or above ``directory`` that is not mounted.

    An automount counts as mounted. Entries above the mount that contains the directory do not matter, such as those that a
    container's image has inherited.
    """
    entries = [row for row in _rows(FSTAB) if len(row) > 1 and row[1].startswith(b"/") and row[0] != row[1]]
    if not entries or not (mounts := _rows(MOUNTS)):
        return
    points, mounted, listed = {_path(row[4]) for row in mounts}, _without_self_binds(mounts), set[Path]()
    for row in entries:
        if (point := _path(row[1])) not in points:
            point = Path(os.path.realpath(point))
        listed.add(point)
        # Such a mount can look like a self-bind, as with the subvolumes @ on / and @/var on /var.
        if point in points and _MOUNTS_A_PART.search(b" ".join(row[2:4])):
            mounted.add(point)
    real = Path(os.path.realpath(directory))
    for folder in (real, *real.parents):
        if folder in mounted or folder == folder.parent:  # A chroot's own root is not in the table.
            return
        if folder in listed:
            problem = f"the state directory {directory} is on a volume that is not mounted, although {FSTAB} lists it; mount it"
            raise OSError(errno.ENODEV, problem, str(folder))


def _without_self_binds(table: list[list[bytes]]) -> set[Path]:
    """Return the mount points, except for directories that are bound onto themselves, as in a hardened systemd unit."""
    mounts = [((row[2], row[-2]), _path(row[3]), _path(row[4])) for row in table]  # A volume is a device and a source.
    by_point = defaultdict(list)
    for volume, root, point in mounts:
        by_point[volume, point].append(root)
    return {
        point
        for volume, root, point in mounts
        if not any(each / point.relative_to(parent) == root for parent in point.parents for each in by_point[volume, parent])
    }


def _rows(table: Path) -> list[list[bytes]]:
    """Split a table into its fields. One that cannot be read is empty."""
    try:
        return [row for row in map(bytes.split, table.read_bytes().splitlines()) if row and not row[0].startswith(b"#")]
    except OSError:
        return []


def _path(field: bytes) -> Path:
    return Path(os.fsdecode(re.sub(rb"\\([0-3][0-7]{2})", lambda octal: bytes([int(octal[1], 8)]), field)))
