"""Refuses a state directory whose volume is not mounted, since a bare mount point looks like a replica that never ran.

A mount at the listed point proves nothing: a systemd unit's ``ReadWritePaths=`` binds the bare directory onto itself. Yet the
right mount can look like such a *self-bind*, as with the subvolumes @ on / and @/var on /var. So a self-bind counts only if fstab
asks for that very directory. Any other mount counts unless it is known to differ, since a sandbox can hide what fstab names.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final

from libcpg.replication.disk.devices import is_same_device
from libcpg.replication.disk.mount_tables import FstabEntry, Mount, read_fstab, read_mounts

FSTAB: Final = Path("/etc/fstab")
MOUNTS: Final = Path("/proc/self/mountinfo")
_FAMILIES: Final = {"btrfs": "btrfs", "ext2": "ext", "ext3": "ext", "ext4": "ext", "f2fs": "f2fs", "xfs": "xfs"}
"""The file systems whose type and device are compared. The driver of ext4 also mounts its forerunners."""


def check_mounted(directory: Path) -> None:
    """Raise OSError if fstab lists a volume at or above ``directory``, and that volume is not mounted there.

    An automount counts as mounted. Entries above the mount that contains the directory do not matter, such as those that a
    container's image has inherited.
    """
    entries = [entry for entry in read_fstab(FSTAB) if entry.source != str(entry.point)]
    if not entries or not (mounts := read_mounts(MOUNTS)):
        return
    points = {mount.point for mount in mounts}
    entries = [entry if entry.point in points else entry._replace(point=_real(entry.point)) for entry in entries]
    if point := _missing_volume(_real(directory), entries, mounts):
        problem = (
            f"the state directory {directory} is on a volume that is not mounted, although {FSTAB} lists it; "
            "mount it, or correct the entry if another volume belongs there"
        )
        raise OSError(errno.ENODEV, problem, str(point))


def _missing_volume(directory: Path, entries: list[FstabEntry], mounts: list[Mount]) -> Path | None:
    """Return the mount point of the listed volume that should contain a directory, if that volume is not mounted."""
    for folder in (directory, *directory.parents)[:-1]:  # A chroot's own root is not in the table.
        present = [mount for mount in mounts if mount.point == folder]
        if listed := [entry for entry in entries if entry.point == folder]:
            found = next((entry for entry in listed for mount in present if _fulfils(mount, entry, mounts)), None)
            if found is None:
                return folder
            if not found.is_bind or _is_hidden(source := _real(found.source), mounts):
                return None
            return _missing_volume(source, [entry for entry in entries if entry is not found], mounts)
        if any(not _is_self_bind(mount, mounts) for mount in present):
            break
    return None


def _fulfils(mount: Mount, entry: FstabEntry, mounts: list[Mount]) -> bool:
    """Return whether a mount at an entry's mount point is the one that the entry asks for."""
    if mount.file_system == "autofs":
        return True
    if entry.is_bind:
        source = _real(entry.source)
        if mount.shows(_containing(source, mounts) or mount, source):
            return True
        return not _is_self_bind(mount, mounts) if _is_hidden(source, mounts) else _is_same_directory(source, mount.point)
    if entry.file_system in _FAMILIES and _FAMILIES[entry.file_system] != _FAMILIES.get(mount.file_system):
        return False
    has_device = is_same_device(entry.source, mount) if mount.file_system in _FAMILIES else None
    has_root = _has_root(mount, entry)
    if has_device is False or has_root is False:
        return False
    # Only the device identifies the default subvolume, whose path takes privileges to read.
    return bool(has_root or (has_device and "subvol" in mount.options)) or not _is_self_bind(mount, mounts)


def _has_root(mount: Mount, entry: FstabEntry) -> bool | None:
    """Return whether a mount is of the subvolume or directory that an entry asks for; None if the entry names none."""
    subdirectory = entry.options.get("X-mount.subdir", "").strip("/")
    if mount.file_system != "btrfs":
        return mount.root == Path("/", subdirectory) if subdirectory else None
    subvolume = Path(mount.options.get("subvol", mount.root))
    if mount.root != subvolume / subdirectory:
        return False
    if "subvol" in entry.options:
        return subvolume == Path("/", entry.options["subvol"].strip("/"))
    if entry.options.get("subvolid", "0") != "0":
        return entry.options["subvolid"] == mount.options.get("subvolid")
    return None


def _is_self_bind(mount: Mount, mounts: list[Mount]) -> bool:
    return any(other.point != mount.point and mount.shows(other, mount.point) for other in mounts)


def _containing(path: Path, mounts: list[Mount]) -> Mount | None:
    above = [mount for mount in reversed(mounts) if path.is_relative_to(mount.point)]
    return max(above, key=lambda mount: len(mount.point.parts), default=None)


def _is_hidden(source: Path, mounts: list[Mount]) -> bool:
    """Return whether a sandbox may have covered a directory, which it does with a tmpfs or a directory without permissions."""
    try:
        mode = source.stat().st_mode
    except OSError:
        return True
    mount = _containing(source, mounts)
    return not mode & 0o777 or (mount is not None and mount.file_system == "tmpfs")


def _is_same_directory(first: Path, second: Path) -> bool:
    return second.exists() and first.samefile(second)


def _real(path: str | Path) -> Path:
    return Path(os.path.realpath(path))
