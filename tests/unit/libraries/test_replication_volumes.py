"""A replica starts only if the volume that fstab lists for its directory is mounted. ``tests/interop`` has real mounts."""

import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from libcpg.replication import StateDirectory
from libcpg.replication.disk import devices, volumes


@pytest.fixture(autouse=True)
def without_devices(tmp_path, monkeypatch):
    monkeypatch.setattr(devices, "DEV", tmp_path / "dev")
    monkeypatch.setattr(devices, "SYS", tmp_path / "sys")


@pytest.fixture
def check(tmp_path, monkeypatch):
    """A function that checks /vol/jobs against an entry of fstab and the rows of mountinfo."""

    def check(entry, mounts):
        for name, lines in (("FSTAB", [entry]), ("MOUNTS", [f"1 1 {line}" for line in mounts])):
            monkeypatch.setattr(volumes, name, tmp_path / name)
            (tmp_path / name).write_text("\n".join(lines))
        volumes.check_mounted(Path("/vol/jobs"))

    return check


@pytest.mark.parametrize(
    ("fstab", "mounts", "refused"),
    [
        ("UUID=1 {0}/my\\040volume/ ext4 nofail 0 2", "", True),
        ("/dev/sdb\t{0}/link\text4", "", True),
        ("/source {0}/my\\040volume/state none bind", "8:16 / {0}/my\\040volume", True),
        ("/dev/sdb {0}/my\\040volume ext4", "8:16 / {0}/my\\040volume", False),
        ("/dev/sdb {0}/link ext4", "8:16 / {0}/my\\040volume", False),
        ("/dev/sdb {0}/my\\040volume ext4 x-systemd.automount", "0:40 / {0}/my\\040volume", False),
        ("/dev/sda2 {0} ext4", "8:16 / {0}/my\\040volume", False),
        ("  #/dev/sdb {0} ext4\n/dev/sdc {0}/my ext4\n/dev/sda3 none swap\n/dev/sda1 / ext4\nbroken", "", False),
        (None, "", False),
        ("/dev/sdb {0}/link ext4", "8:1 {0}/my\\040volume {0}/my\\040volume", True),
        ("/dev/sdb {0}/link ext4", "8:1 {0}/my\\040volume/state {0}/my\\040volume/state", True),
        ("/dev/sdb {0}/link ext4", "8:16 / {0}/my\\040volume\n8:16 /state {0}/my\\040volume/state", False),
        ("{0}/link {0}/link none bind", "8:1 {0}/my\\040volume {0}/my\\040volume", False),
    ],
    ids=[
        *("listed", "by a link", "bind", "mounted", "mounted by a link", "automount", "container", "other entries", "no fstab"),
        *("ReadWritePaths", "StateDirectory", "StateDirectory, mounted", "listed as bound onto itself"),
    ],
)
def test_directory_on_a_listed_volume_needs_it_mounted(tmp_path, monkeypatch, fstab, mounts, refused):
    (volume := tmp_path.resolve() / "my volume").mkdir()
    (tmp_path / "link").symlink_to(volume)
    mountinfo = "".join(f"1 1 {line} rw - ext4 /dev/disk rw\n" for line in ("8:1 / /", *mounts.splitlines()))
    for name, text in (("FSTAB", fstab), ("MOUNTS", mountinfo)):
        monkeypatch.setattr(volumes, name, tmp_path / name)
        if text is not None:
            (tmp_path / name).write_text(text.format(volume.parent))
    if refused:
        with pytest.raises(OSError, match=r"not mounted.*: '.*/my volume"):
            StateDirectory(tmp_path / "link/state", "group", 1, [1])
        assert os.listdir(volume) == []
    else:
        StateDirectory(tmp_path / "link/state", "group", 1, [1]).close()
        assert (volume / "state/group.1.db").exists()


ROOT = "8:1 / / rw shared:1 - ext4 /dev/sda1 rw"
BTRFS = "0:30 /@ / rw - btrfs /dev/sda2 rw,subvolid=256,subvol=/@"
LAYOUTS = {
    "btrfs": ("UUID=1 /vol btrfs subvol=/@/vol", BTRFS, "0:30 /@/vol /vol rw - btrfs /dev/sda2 rw,subvolid=257,subvol=/@/vol"),
    "btrfs by id": (
        "UUID=1 /vol auto subvolid=257",
        BTRFS,
        "0:30 /@/vol /vol rw - btrfs /dev/sda2 rw,subvolid=257,subvol=/@/vol",
    ),
    "btrfs, flat": ("UUID=1 /vol btrfs subvol=@vol", BTRFS, "0:30 /@vol /vol rw - btrfs /dev/sda2 rw,subvol=/@vol"),
    "subdir": ("UUID=1 /vol ext4 X-mount.subdir=vol", ROOT, "8:1 /vol /vol rw - ext4 /dev/sda1 rw"),
    "self-bind with a slash": ("/vol/ /vol none bind", ROOT, "8:1 /vol /vol rw - ext4 /dev/sda1 rw"),
    "self-bind by another path": (
        "/mnt/root/vol /vol none rw,rbind",
        ROOT,
        ROOT.replace("/ /", "/ /mnt/root"),
        "8:1 /vol /vol rw - ext4 /dev/sda1 rw",
    ),
    "bind of a hidden source": ("/hidden/vol /vol none bind", ROOT, "8:1 /hidden/vol /vol rw - ext4 /dev/sda1 rw"),
    "btrfs, another device": ("UUID=2 /vol btrfs defaults", BTRFS, "0:31 / /vol rw - btrfs /dev/sdb rw,subvolid=5,subvol=/"),
    "btrfs beside ext4": ("UUID=2 /vol btrfs subvol=vol", ROOT, "0:31 /vol /vol rw - btrfs /dev/sdb rw,subvol=/vol"),
    "ext3": ("UUID=2 /vol ext3 defaults", ROOT, "8:16 / /vol rw - ext4 /dev/sdb rw"),
    "no source": ("none /vol tmpfs", ROOT, "0:60 / /vol rw - tmpfs  rw"),
    "ZFS": ("pool/vol /vol zfs defaults", "0:25 / / rw - zfs pool/root rw,xattr", "0:41 / /vol rw - zfs pool/vol rw,xattr"),
    "NFS": ("host:/a/vol /vol nfs4 rw", "0:50 / / rw - nfs4 host:/a rw", "0:50 / /vol rw - nfs4 host:/a/vol rw"),
    "NFS with paths": ("host:/a/vol /vol nfs rw", "0:50 /a / rw - nfs host:/a rw", "0:50 /a/vol /vol rw - nfs host:/a/vol rw"),
}
"""An entry of fstab, and the rows of mountinfo that end with the one for that entry."""


def bound_onto_itself(path, mounts):
    """Add what a unit's ReadWritePaths= or StateDirectory= mounts."""
    rows = (row.split(maxsplit=3) for row in reversed(mounts))
    device, root, point, rest = next(row for row in rows if Path(path).is_relative_to(row[2]))
    return [*mounts, f"{device} {Path(root, os.path.relpath(path, point))} {path} {rest}"]


@pytest.mark.parametrize("sandbox", [None, "/vol/jobs", "/vol"], ids=["plain", "StateDirectory", "ReadWritePaths"])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_volume_is_refused_only_while_it_is_not_mounted(check, layout, sandbox):
    entry, *mounted = LAYOUTS[layout]
    bare = mounted[:-1]
    if sandbox:
        mounted, bare = bound_onto_itself(sandbox, mounted), bound_onto_itself(sandbox, bare)
    check(entry, mounted)
    if sandbox == "/vol" and layout in ("subdir", "self-bind with a slash", "self-bind by another path"):
        check(entry, bare)  # The sandbox has made the very mount that fstab asks for.
    else:
        with pytest.raises(OSError, match="not mounted"):
            check(entry, bare)


@pytest.mark.parametrize(
    ("entry", "mount"),
    [
        ("UUID=1 /vol btrfs subvol=@vol", "0:30 /@old /vol rw - btrfs /dev/sda2 rw,subvol=/@old"),
        ("UUID=1 /vol btrfs subvolid=257", "0:30 /@old /vol rw - btrfs /dev/sda2 rw,subvolid=258,subvol=/@old"),
        ("UUID=2 /vol btrfs defaults", "0:30 /@/vol /vol rw - btrfs /dev/sda2 rw,subvol=/@/vol"),
        ("UUID=2 /vol xfs defaults", "0:60 / /vol rw - tmpfs tmpfs rw"),
    ],
    ids=["subvolume", "subvolume by id", "bare mount point is a subvolume", "TemporaryFileSystem"],
)
def test_another_volume_at_the_mount_point_is_refused(check, entry, mount):
    with pytest.raises(OSError, match="not mounted"):
        check(entry, [BTRFS, mount])


@pytest.mark.parametrize(("uuid", "refused"), [("mounted", False), ('"MOUNTED"', False), ("other", True), ("absent", True)])
def test_uuid_is_that_of_the_mounted_device(tmp_path, check, uuid, refused):
    (links := tmp_path / "dev/disk/by-uuid").mkdir(parents=True)
    (links / "mounted").symlink_to("../../sdb")
    (links / "other").symlink_to("../../sdc")
    with pytest.raises(OSError, match="not mounted") if refused else nullcontext():
        check(f"UUID={uuid} /vol ext4", [ROOT, "8:16 / /vol rw - ext4 /dev/sdb rw"])
