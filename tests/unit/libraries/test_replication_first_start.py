"""A replica is new only if nothing in its directory says otherwise."""

import os
import shutil
import sqlite3
import sys
from contextlib import closing
from itertools import count, product

import pytest

from devtools.replication.steps import Journal, formed, states, submit
from devtools.replication.world import World
from libcpg import BadOperation
from libcpg.replication import State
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
