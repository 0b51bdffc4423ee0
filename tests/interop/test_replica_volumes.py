"""The check of a state directory's volume, on real subvolumes and bind mounts in a mount namespace."""

import subprocess
import sys
from uuid import uuid4

import pytest

pytestmark = pytest.mark.interop

CHECK = """from pathlib import Path
from libcpg.replication.disk import volumes
volumes.FSTAB = Path("fstab")
try:
    volumes.check_mounted(Path("host/vol/jobs"))
    print("accepted")
except OSError as error:
    print("refused" if "not mounted" in str(error) else error)
"""
SETUP = """
truncate -s 120M system.img data.img
mkfs.btrfs -q -U $SYSTEM system.img >&2
mkfs.btrfs -q -U $DATA -L data-$DATA data.img >&2
mkdir top host data
mount -o loop system.img top
device=$(findmnt -no SOURCE top)
for each in @ @vol @old; do btrfs -q subvolume create top/$each; done
mount -o subvol=@ $device host
mkdir host/vol host/srv host/other data/jobs
nested() { rmdir host/vol; btrfs -q subvolume create host/vol; }
"""
SANDBOX = "mkdir -p host/vol/jobs; mount --rbind host/vol host/vol; mount --bind host/vol/jobs host/vol/jobs"
"""What ``ReadWritePaths=`` and ``StateDirectory=`` mount."""
BIND, MOUNT_BIND = "$PWD/host/srv $PWD/host/vol none bind", "mount --bind host/srv host/vol"
ON_DATA = "$PWD/data.img $PWD/data btrfs loop\n$PWD/data/jobs $PWD/host/vol none bind"
MOUNT_DATA = "mount -o loop data.img host/vol"
LAYOUTS = {
    "another device": ("$PWD/data.img $PWD/host/vol btrfs loop", ":", MOUNT_DATA),
    "over a subvolume": ("$PWD/data.img $PWD/host/vol btrfs loop", "nested", MOUNT_DATA),
    "over a subvolume, by UUID": ("UUID=$DATA $PWD/host/vol btrfs defaults", "nested", MOUNT_DATA),
    "over a subvolume, by label": ("LABEL=data-$DATA $PWD/host/vol btrfs defaults", "nested", MOUNT_DATA),
    "flat subvolume": ("UUID=$SYSTEM $PWD/host/vol btrfs subvol=@vol", ":", "mount -o subvol=@vol $device host/vol"),
    "subvolume by id": ("$device $PWD/host/vol btrfs subvolid=257", ":", "mount -o subvolid=257 $device host/vol"),
    "the wrong subvolume": (
        "UUID=$SYSTEM $PWD/host/vol btrfs subvol=@vol",
        "mount -o subvol=@old $device host/vol",
        "umount host/vol; mount -o subvol=@vol $device host/vol",
    ),
    "bind": (BIND, ":", MOUNT_BIND),
    "bind over the wrong one": (BIND, "mount --bind host/other host/vol", MOUNT_BIND),
    "bind of a hidden source": (BIND, ":", f"{MOUNT_BIND}; mount -t tmpfs tmpfs host/srv"),
    "bind from a listed volume": (
        ON_DATA,
        "mount --bind data/jobs host/vol",
        "umount host/vol; mount -o loop data.img data; mkdir data/jobs; mount --bind data/jobs host/vol",
    ),
}
"""The entries of fstab, the commands that prepare the mount point, and those that then mount the volume."""


def verdicts(folder, fstab, *steps):
    """Return the verdicts without and with a sandbox, after each step."""
    check = f'"$0" -c "$CHECK"; unshare --mount sh -ec \'{SANDBOX}; "$0" -c "$CHECK"\' "$0"'
    script = [SETUP, f'echo "{fstab}" >fstab', *(f"{step}\n{check}" for step in steps)]
    command = ["env", f"SYSTEM={uuid4()}", f"DATA={uuid4()}", f"CHECK={CHECK}", "unshare", "--mount", "sh", "-ec"]
    done = subprocess.run([*command, "\n".join(script), sys.executable], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.mark.parametrize("layout", LAYOUTS)
def test_volume_is_refused_until_it_is_mounted(tmp_path, layout):
    assert verdicts(tmp_path, *LAYOUTS[layout]) == ["refused", "refused", "accepted", "accepted"]


@pytest.mark.parametrize("options", ["subvol=/@/vol", "subvolid=259", "defaults"])
def test_subvolume_that_looks_like_a_self_bind_is_accepted(tmp_path, options):
    mount = f"nested; btrfs subvolume set-default host/vol; mount -o {options} $device host/vol"
    assert verdicts(tmp_path, f"UUID=$SYSTEM $PWD/host/vol btrfs {options}", mount) == ["accepted", "accepted"]
