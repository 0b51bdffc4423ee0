"""Reading sbd and DLM from a host's files."""

import os
from dataclasses import replace

import pytest

from corosyncctl.cluster import init_system, units
from corosyncctl.guard.facts import Dlm, Sbd
from corosyncctl.host import dlm, sbd
from corosyncd import sbd_processes, sbd_settings


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@pytest.fixture
def read_sbd(tmp_path, monkeypatch):
    monkeypatch.setattr(init_system, "is_active", lambda _: True)
    monkeypatch.setattr(sbd_settings, "FILES", [tmp_path / "sbd"])
    monkeypatch.setattr(sbd_processes, "PID_FILE", tmp_path / "pid")
    monkeypatch.setattr(sbd_processes, "PROCESSES", tmp_path)
    monkeypatch.setattr(units, "show", lambda *_, ask: [])
    monkeypatch.setattr(sbd, "output_of", lambda *_: "Timeout (watchdog) : 20\nTimeout (msgwait)  : 40\n")

    def read(text, disks=0, *, edited=0):
        write(tmp_path, {"sbd": text, "pid": "        10\n"})
        for pid, title in enumerate(["Cluster", *["/dev/sdb - slot: 1"] * disks], 11):
            write(tmp_path, {f"{pid}/status": "Name:\tsbd\nPPid:\t10\n", f"{pid}/cmdline": f"sbd: watcher: {title}"})
        os.utime(tmp_path / "pid", (100, 100))
        os.utime(tmp_path / "sbd", (edited, edited))
        return sbd.read()

    return read


@pytest.mark.parametrize(
    ("text", "disks", "expected"),
    [
        ('#SBD_DEVICE="/dev/sdb"\nSBD_DEVICE=""\nSBD_WATCHDOG_TIMEOUT=9\n SBD_WATCHDOG_TIMEOUT="15s"\r\n', 0, Sbd(timeout=15)),
        ("SBD_WATCHDOG_TIMEOUT=35\nSBD_OPTS='-v -1 12'", 0, Sbd(timeout=12)),
        ("SBD_WATCHDOG_TIMEOUT=long", 0, Sbd()),
        ("SBD_WATCHDOG_TIMEOUT=35\nSBD_DEVICE=/dev/sdb", 1, Sbd(diskless=False, timeout=20, msgwait=40)),
        ("SBD_OPTS=-d /dev/sdb -d /dev/sdc", 1, Sbd(diskless=False, timeout=20, msgwait=40)),
        ('SBD_DEVICE="/dev/sdb;/dev/sdc;/dev/sdd"', 1, Sbd(timeout=20, msgwait=40)),
        ("SBD_DEVICE=/dev/sdb\nSBD_OPTS=-z", 1, Sbd(timeout=20, msgwait=40)),
    ],
)
def test_sbd_is_read_as_it_reads_its_settings(read_sbd, text, disks, expected):
    assert read_sbd(text, disks) == replace(expected, name=os.uname().nodename)


@pytest.mark.parametrize(
    ("text", "expected"), [("", os.uname().nodename), ('SBD_OPTS="-v -n db1"', "db1"), ("SBD_OPTS=-n", None)]
)
def test_sbd_takes_the_host_s_name_unless_it_is_given_one(read_sbd, text, expected):
    assert read_sbd(text).name == expected


@pytest.mark.parametrize(
    ("name", "edited", "expected"), [("db1", 200, True), ("db1", 0, False), (os.uname().nodename, 200, False)]
)
def test_a_name_that_was_added_under_a_running_sbd_may_not_be_in_force(read_sbd, name, edited, expected):
    assert read_sbd(f'SBD_OPTS="-n {name}"', edited=edited).name_may_be_new == expected


@pytest.mark.parametrize(
    ("fragment", "drop_ins", "expected"),
    [
        ("/lib/systemd/system/sbd.service", "", False),
        ("/usr/lib/systemd/system/sbd.service", "/usr/lib/systemd/system/service.d/10-timeout-abort.conf", False),
        ("/lib/systemd/system/sbd.service", "/etc/systemd/system/service.d/all.conf", False),
        ("/lib/systemd/system/sbd.service", "/lib/systemd/system/service.d/a /run/systemd/system/sbd.service.d/b", True),
        ("/etc/systemd/system/sbd.service", "", True),
    ],
)
def test_only_the_administrator_s_files_for_sbd_count_as_edits(monkeypatch, fragment, drop_ins, expected):
    monkeypatch.setattr(units, "show", lambda *_, ask: [{"FragmentPath": fragment, "DropInPaths": drop_ins}])
    assert sbd.has_edited_unit() == expected


def test_an_edit_after_the_start_of_sbd_is_not_taken_to_be_in_force(read_sbd):
    assert read_sbd("SBD_WATCHDOG_TIMEOUT=35", edited=200).outdated
    assert read_sbd("SBD_DEVICE=/dev/sdb", edited=200).diskless


def test_dlm_is_read_from_the_kernel(tmp_path, monkeypatch):
    for name in ("LOCKSPACES", "SETTINGS", "MOUNTS"):
        monkeypatch.setattr(dlm, name, tmp_path / name)
    write(tmp_path, {"SETTINGS/protocol": "1\n"})
    assert dlm.read() is None
    write(tmp_path, {"SETTINGS/comms/1/local": "1"})
    assert dlm.read() == Dlm([], [], sctp=True)
    mounts = "/dev/sda / ext4 rw 0 0\n/dev/sdb /my\\040data gfs2 rw 0 0\n/dev/sdb /srv gfs2 rw 0 0\n"
    write(tmp_path, {"LOCKSPACES/shared/id": "", "MOUNTS": mounts})
    assert dlm.read() == Dlm(["shared"], [["/my data", "/srv"]], sctp=True)
