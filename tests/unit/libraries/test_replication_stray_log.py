"""SQLite applies a write-ahead log to its own database, and to no other."""

import shutil
import sqlite3
from contextlib import closing

import pytest

from devtools.replication.steps import Journal, data, formed, states, submit
from devtools.replication.world import World
from libcpg.replication import State
from libcpg.replication.disk import database
from libcpg.replication.disk.write_ahead_log import is_stray, stored_stamp

pytestmark = pytest.mark.extensive


@pytest.fixture
def world(tmp_path, monkeypatch):
    """A single replica that makes a checkpoint every few writes."""
    monkeypatch.setattr(database, "_CHECKPOINT_BYTES", 40_000)
    return formed(1, directory=tmp_path / "state")


def after_each_write(world, root, writes=20):
    """Return copies of the directory, as a crash would leave it."""
    copies = []
    for number in range(writes):
        submit(world, 1, b"%d" % number)
        copies.append(shutil.copytree(world.directory, root / str(number)))
    return copies


def test_a_log_belongs_only_to_the_database_of_its_last_checkpoint(world, tmp_path):
    copies = after_each_write(world, tmp_path)
    files = [(copy / "group.1.db").read_bytes() for copy in copies]
    assert 3 < len(set(files)) < len(files)
    for log, own in zip(copies, files, strict=True):
        for other, file in zip(copies, files, strict=True):
            stamps = [stored_stamp(each / "group.1.db") for each in (log, other)]
            # The next checkpoint's file has all of this log, or more if it was copied later.
            assert is_stray(log / "group.1.db-wal", stamps[1]) == (file != own and stamps[1] != abs(stamps[0]) + 1)


def test_a_torn_log_is_not_stray(world, tmp_path):
    folder = after_each_write(world, tmp_path, 1)[0]
    log, stamp = folder / "group.1.db-wal", stored_stamp(folder / "group.1.db")
    whole = log.read_bytes()
    for end in range(0, 13_000, 28):
        for rest in (b"", b"\x7f" * (len(whole) - end)):
            log.write_bytes(whole[:end] + rest)
            assert not is_stray(log, stamp), end


def test_another_programs_reader_and_checkpoints_do_not_make_the_log_stray(world, tmp_path):
    world.kill(1)
    with closing(sqlite3.connect(world.directory / "group.1.db", isolation_level=None)) as other:
        other.execute("BEGIN").execute("SELECT * FROM journal").fetchall()
        world.start(1)
        copies = after_each_write(world, tmp_path / "blocked")
        other.execute("COMMIT").executescript("PRAGMA wal_checkpoint(TRUNCATE); CREATE TABLE extra (id)")
        copies += after_each_write(world, tmp_path / "free")
    assert not any(is_stray(copy / "group.1.db-wal", stored_stamp(copy / "group.1.db")) for copy in copies)


def test_closed_database_that_is_copied_over_a_crashed_one_is_restored_and_every_log_is_kept(world, tmp_path):
    submit(world, 1, b"good")
    world.stop(1)
    closed, logs = (world.directory / "group.1.db").read_bytes(), []
    world.start(1)
    for attempt in range(2):
        submit(world, 1, b"bad")
        crashed = shutil.copytree(world.directory, tmp_path / str(attempt))
        world.kill(1)
        (crashed / "group.1.db").write_bytes(closed)
        logs.append((crashed / "group.1.db-wal").read_bytes())
        world = World(1, seed=2 + attempt, machine=Journal, directory=crashed)
        assert states(world) == [State.LOST]
        world[1].core.force_recovery()
        assert (states(world), data(world)) == ([State.READY], [[b"good"]])
    assert [(crashed / f"group.1.db.{name}-wal").read_bytes() for name in ("stray", "stray2")] == logs


def test_checkpoints_bound_the_log(tmp_path):
    stored = database.Database.create(tmp_path / "group.1.db", range(4, 5), b"", b"row")
    for _ in range(3000):
        stored.append_unsynced(bytes(1000))
    assert (tmp_path / "group.1.db-wal").stat().st_size < 8 << 20
    stored.close()
