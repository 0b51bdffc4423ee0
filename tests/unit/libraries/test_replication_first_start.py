"""A replica is new only if nothing in its directory, or about its volume, says otherwise."""

import os
import shutil
import sqlite3
import sys
from contextlib import closing
from itertools import count, product
from pathlib import Path

import pytest

from devtools.replication.steps import Journal, formed, states, submit
from devtools.replication.world import World
from libcpg import BadOperation
from libcpg.replication import State, StateDirectory
from libcpg.replication.disk import volumes
from libcpg.replication.disk.backup import write_backup


def put_backup(path, group=b"group"):
    write_backup(path, formed(1)[1].core._final_record(), group=group, node=1, replicas=[1], state_directory=None)


def put_backup_of_2_0_0(path):
    put_backup(path)
    with closing(sqlite3.connect(path)) as database:
        database.execute("DROP TABLE owner")


def put_cut_backup(path):
    put_backup(path)
    path.write_bytes(path.read_bytes()[:5000])


def put_application_database(path):
    with closing(sqlite3.connect(path)) as database:
        database.execute("CREATE TABLE journal (id, data)")


def put_bytes(path):
    path.write_bytes(bytes(4096))


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("name", "put"),
    [
        *((name, put_bytes) for name in ("group.1.db.gz", "group.1.db.damaged", "group.db.xz", "group.1.epoch.bak")),
        ("group-2027-01-08.db.gz", put_bytes),
        ("group.db", put_cut_backup),
        *product(("group.db", "group.2.db", "monday"), (put_backup, put_backup_of_2_0_0)),
    ],
)
def test_unusable_file_of_the_service_stops_a_first_start_until_it_is_moved(tmp_path, caplog, name, put):
    put(tmp_path / name)
    world = World(1, machine=Journal, directory=tmp_path)
    assert (states(world), caplog.text.count(f"cannot use {name} in")) == ([State.LOST], 1)
    with pytest.raises(BadOperation, match=f"cannot use {name} in"):
        world[1].core.force_recovery()
    (tmp_path / name).unlink()
    world.start(1, create=True)
    assert states(world) == [State.READY]


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("name", "put"),
    [
        ("group.db", put_application_database),
        *((name, put_bytes) for name in ("group.db", "group.1.log", "group.11.db", "group.1.2.db")),
        ("lost+found", os.mkdir),
        ("pipe", os.mkfifo),
        ("link", lambda path: path.symlink_to("nowhere")),
        ("saved.db", lambda path: put_backup(path, b"other")),
        ("other.1.db", put_backup_of_2_0_0),
    ],
)
def test_unrelated_file_does_not_stop_a_first_start(tmp_path, name, put):
    put(tmp_path / name)
    assert states(World(1, machine=Journal, directory=tmp_path)) == [State.READY]


@pytest.mark.extensive
def test_copy_of_the_database_alone_from_the_first_run_is_not_new(tmp_path):
    submit(formed(1, directory=tmp_path / "state"), 1, b"confirmed")
    (copy := tmp_path / "copy").mkdir()
    shutil.copy(tmp_path / "state/group.1.db", copy)
    assert states(World(1, machine=Journal, directory=copy)) == [State.LOST]


@pytest.mark.extensive
def test_first_start_recovers_from_a_crash_at_any_line(tmp_path):
    """A child copies the directory at each line of the library that finds it changed, as a crash there would leave it."""
    folder, seen, numbers = tmp_path / "state", [None], count()

    def trace(frame, event, argument):
        if frame.f_globals["__name__"].rpartition(".")[2] not in ("storage", "storage_v1", "database"):
            return None
        if (files := {file.name: file.read_bytes() for file in folder.iterdir()}) != seen[-1]:
            seen.append(files)
            shutil.copytree(folder, tmp_path / f"crash {next(numbers)}")
        return trace

    folder.mkdir()
    if (child := os.fork()) == 0:
        try:
            sys.settrace(trace)
            formed(1, directory=folder)
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    crashes = list(tmp_path.glob("crash *"))
    assert len(crashes) > 10
    for crash in crashes:
        world = World(1, machine=Journal, directory=crash)
        assert (states(world), sorted(crash.glob("*.stray*"))) == ([State.READY], []), crash
        world.kill(1)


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
    "btrfs by id": ("UUID=1 /vol auto subvolid=257", BTRFS, "0:30 /@/vol /vol rw - btrfs /dev/sda2 rw,subvolid=257"),
    "btrfs, flat": ("UUID=1 /vol btrfs subvol=@vol", BTRFS, "0:30 /@vol /vol rw - btrfs /dev/sda2 rw,subvol=/@vol"),
    "subdir": ("UUID=1 /vol ext4 X-mount.subdir=vol", ROOT, "8:1 /vol /vol rw - ext4 /dev/sda1 rw"),
    "self-bind with a slash": ("/vol/ /vol none bind", ROOT, "8:1 /vol /vol rw - ext4 /dev/sda1 rw"),
    "self-bind by another path": ("/mnt/root/vol /vol none rw,rbind", ROOT, "8:1 /vol /vol rw - ext4 /dev/sda1 rw"),
    "ZFS": ("pool/vol /vol zfs defaults", "0:25 / / rw - zfs pool/root rw,xattr", "0:41 / /vol rw - zfs pool/vol rw,xattr"),
    "NFS": ("host:/a/vol /vol nfs4 rw", "0:50 / / rw - nfs4 host:/a rw", "0:50 / /vol rw - nfs4 host:/a/vol rw"),
    "NFS with paths": ("host:/a/vol /vol nfs rw", "0:50 /a / rw - nfs host:/a rw", "0:50 /a/vol /vol rw - nfs host:/a/vol rw"),
}
"""An entry of fstab, and the rows of mountinfo for the root and for that entry."""


@pytest.mark.parametrize("is_sandboxed", [False, True], ids=["plain", "StateDirectory"])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_volume_is_refused_only_while_it_is_not_mounted(tmp_path, monkeypatch, layout, is_sandboxed):
    entry, *mounts = LAYOUTS[layout]

    def check(mounts):
        if is_sandboxed:
            device, root, point, rest = mounts[-1].split(maxsplit=3)
            mounts = [*mounts, f"{device} {os.path.join(root, os.path.relpath('/vol/jobs', point))} /vol/jobs {rest}"]
        for name, lines in (("FSTAB", [entry]), ("MOUNTS", [f"1 1 {line}" for line in mounts])):
            monkeypatch.setattr(volumes, name, tmp_path / name)
            (tmp_path / name).write_text("\n".join(lines))
        volumes.check_mounted(Path("/vol/jobs"))

    check(mounts)
    with pytest.raises(OSError, match="not mounted"):
        check(mounts[:1])
