"""The manual's procedure for backup and restore, and files that disappear."""

import os
import shutil
import sqlite3
from contextlib import closing
from functools import partial

import pytest

from devtools.replication.steps import ask, data, formed, restart, states, submit
from devtools.replication.world import World
from libcpg import InvalidParameter
from libcpg.replication import State
from libcpg.replication.disk.backup import write_backup
from libcpg.replication.disk.database import peek
from libcpg.replication.state.commands import write_command
from libcpg.replication.upkeep.managed_state import ManagedState


@pytest.mark.extensive
@pytest.mark.parametrize(("replicas", "copies"), [(1, [1]), (2, [2]), (3, [2]), (3, [1, 2, 3])])
def test_restored_backup_needs_a_forced_recovery_and_repeats_no_token(tmp_path, replicas, copies):
    world = World(replicas, machine=ManagedState, directory=tmp_path / "state")
    submit(world, 1, write_command("before", b""))
    world.run(0.1)
    with closing(sqlite3.connect(world.directory / "group.1.db")) as database:
        database.execute("VACUUM INTO ?", [str(tmp_path / "backup")])
    submit(world, 1, write_command("after", b""))
    token = ask(world, 1).token
    for node in world.nodes:
        world.erase(node)
    for node in copies:
        shutil.copy(tmp_path / "backup", world.directory / f"group.{node}.db")
    for _ in range(2):
        restart(world, world.nodes, create=True)
        assert states(world) == [State.LOST] * replicas
    world[1].core.force_recovery()
    assert (states(world), data(world)) == ([State.READY] * replicas, [{"before": b""}] * replicas)
    assert ask(world, 1).token > token


@pytest.mark.extensive
def test_tokens_increase_when_every_directory_is_empty(tmp_path):
    world = World(3, machine=ManagedState, directory=tmp_path)
    token = ask(world, 1).token
    for node in world.nodes:
        world.erase(node)
    restart(world, create=True)
    assert ask(world, 1).token > token > 0


@pytest.mark.parametrize("name", ["group.2.db", "group.2.db-wal"])
@pytest.mark.parametrize("replaced", [False, True], ids=["deleted", "replaced"])
def test_replica_that_has_lost_a_file_acknowledges_nothing(tmp_path, name, replaced, caplog):
    world = formed(2, directory=tmp_path)
    contents = (tmp_path / name).read_bytes()
    (tmp_path / name).unlink()
    if replaced:
        (tmp_path / name).write_bytes(contents)
    assert not isinstance(submit(world, 1, b"x", 1), bytes)
    assert world[2].core.status.state is State.DISK_FAILED
    assert "deleted or replaced while in use" in caplog.text


@pytest.fixture
def back_up(tmp_path):
    """A function that writes a backup of a running service."""
    record = formed(1)[1].core._final_record()
    return partial(write_backup, record=record, group=b"group", node=1, replicas=[1], state_directory=str(tmp_path / "state"))


@pytest.mark.parametrize("exists", [False, True])
def test_backup_writes_through_a_link(tmp_path, back_up, exists):
    (volume := tmp_path / "volume").mkdir()
    (link := tmp_path / "link").symlink_to("volume/a?b#c%20.db")
    if exists:
        link.touch()
    back_up(link)
    assert (link.is_symlink(), peek(link)[0], os.listdir(volume)) == (True, ("group", 0), ["a?b#c%20.db"])


@pytest.mark.parametrize("make", [os.mkfifo, lambda path: path.symlink_to("state/group.1.db")])
def test_backup_refuses_what_it_must_not_replace(tmp_path, back_up, make):
    make(path := tmp_path / "target")
    before = path.lstat()
    with pytest.raises(InvalidParameter, match="backup: expected"):
        back_up(path)
    assert (path.lstat().st_ino, os.listdir(tmp_path)) == (before.st_ino, ["target"])


@pytest.mark.extensive
def test_interrupted_backups_leave_nothing_after_the_next(tmp_path, back_up):
    for day in range(3):
        if (child := os.fork()) == 0:
            os.replace = lambda *paths: os._exit(0)
            back_up(tmp_path / f"day-{day}.db")
        os.waitpid(child, 0)
        assert len(os.listdir(tmp_path)) == 1
    back_up(tmp_path / "last.db")
    assert os.listdir(tmp_path) == ["last.db"]


@pytest.mark.extensive
def test_backups_can_overlap(tmp_path, back_up, monkeypatch):
    def replace(*paths):
        monkeypatch.undo()
        back_up(tmp_path / "inner.db")
        os.replace(*paths)

    monkeypatch.setattr(os, "replace", replace)
    back_up(tmp_path / "outer.db")
    assert sorted(os.listdir(tmp_path)) == ["inner.db", "outer.db"]


@pytest.mark.extensive
def test_failed_backup_keeps_the_previous_one(tmp_path, back_up, monkeypatch):
    (target := tmp_path / "backup.db").write_bytes(b"previous")
    monkeypatch.setattr("libcpg.replication.disk.database._SCHEMA", "PRAGMA max_page_count = 1; CREATE TABLE journal (id);")
    with pytest.raises(OSError, match="full"):
        back_up(target)
    assert (os.listdir(tmp_path), target.read_bytes()) == (["backup.db"], b"previous")
