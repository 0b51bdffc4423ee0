"""Compares the device that fstab names with that of a mount."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from libcpg.replication.disk.mount_tables import Mount

DEV: Final = Path("/dev")
SYS: Final = Path("/sys")


def is_same_device(source: str, mount: Mount) -> bool | None:
    """Return whether ``mount`` is of the device, image file, ``UUID=`` or btrfs ``LABEL=`` that ``source`` names.

    Return None if that cannot be told, as in a sandbox that hides the devices.
    """
    if source == mount.source:
        return True
    with suppress(OSError):
        name = _kernel_name(mount.source)
        btrfs = next((folder for folder in SYS.glob("fs/btrfs/*") if (folder / "devices" / name).exists()), None)
        members = os.listdir(btrfs / "devices") if btrfs else [name]
        tag, _, value = source.replace('"', "").partition("=")
        if tag == "UUID":
            # The link of the wanted UUID would not do: it leads to only one of several clones.
            links = (link for link in DEV.glob("disk/by-uuid/*") if _kernel_name(link) == name)
            found = [each.name.lower() for each in ([btrfs] if btrfs else links)]
            return value.lower() in found if found else None
        if tag == "LABEL" and btrfs:
            return os.fsdecode((btrfs / "label").read_bytes()).rstrip("\n") == value
        if source.startswith("/") and (SYS / "class/block" / name).exists():
            if os.path.isfile(source):
                images = ((SYS / "class/block" / member / "loop/backing_file").read_bytes() for member in members)
                return any(os.path.samefile(image.rstrip(b"\n"), source) for image in images)
            if (SYS / "class/block" / (wanted := _kernel_name(source))).exists():
                return wanted in members
    return None


def _kernel_name(device: str | Path) -> str:
    return Path(os.path.realpath(device)).name
