"""A replica shares its volume and its descriptors with an application, which may use them up."""

import errno
import os
import resource
from contextlib import closing, contextmanager
from itertools import pairwise
from types import SimpleNamespace

import pytest

from devtools.replication.steps import Journal, formed, submit
from devtools.replication.world import World
from libcpg.replication import State, StateDirectory
from libcpg.replication.disk.database import Database, Owner
from libcpg.replication.disk.rows import VERSIONS
from libcpg.replication.protocol.journal import DiskJournal, Vote
from libcpg.replication.protocol.log import Log
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.protocol.wire import ENTRY, pack_list

FULL = OSError(errno.ENOSPC, "full")


class Bench:
    """A journal whose log is due for a compaction, on a disk that refuses the records for which ``fails`` is true."""

    def __init__(self, fails, part=1 << 20):
        self.fails, self.now, self.snapshots, self.stored = fails, 0, [], []
        machine = Journal()
        machine.snapshot = lambda: self.snapshots.append(self.now) or bytes(1000)
        self.log = Log(machine)
        self.journal = DiskJournal(self.log, self.write, (0, 1000), Sizes(log=10, part=part), 1, retry_seconds=1)

    def write(self, record, done):
        if self.fails(record):
            done(FULL)
        else:
            self.stored.append(record)
            done(None)

    def append(self):
        self.log.append(ENTRY.pack(1, 1, self.log.last + 1) + pack_list([b"x"]))

    def second(self):
        for _ in range(20):
            self.journal.flush(Vote(1, 1, 1), self.now)
        self.now += 1

    def pauses(self):
        return [later - earlier for earlier, later in pairwise(self.snapshots)]


@pytest.mark.parametrize(
    ("part", "fails"),
    [
        (1 << 20, lambda record: record.snapshot),
        (10, lambda record: record.part),
        (10, lambda record: record.part and record.part.is_last),
    ],
    ids=["whole", "first part", "last part"],
)
def test_failed_compaction_is_postponed_with_growing_pauses_while_the_log_continues(part, fails):
    bench = Bench(fails, part)
    for _ in range(40):
        bench.append()
        bench.second()
        assert (bench.journal.failed, bench.journal.acknowledged) == (False, bench.log.last)
        bench.log.apply_up_to(bench.log.last)
    assert bench.pauses() == [1, 2, 4, 8, 16]
    bench.fails, bench.now = lambda record: False, 100
    bench.append()
    bench.second()
    assert any(record.snapshot or (record.part and record.part.is_last) for record in bench.stored)


def test_full_disk_is_retried_without_snapshots():
    bench = Bench(lambda record: True, part=10)
    bench.append()
    for _ in range(20):
        bench.second()
    assert (bench.journal.failed, bench.snapshots) == (True, [0])
    bench.fails = lambda record: False
    bench.second()
    assert (bench.journal.failed, bench.journal.acknowledged) == (False, 1)


@pytest.mark.parametrize("reason", ["transfer", "confirmed before it was written"])
def test_snapshot_that_the_disk_needs_is_retried_with_growing_pauses_up_to_a_limit(reason):
    bench = Bench(lambda record: True)
    bench.append()
    if reason == "transfer":
        bench.journal.voted(new_state=True)
    else:
        bench.log.apply_up_to(1)
    for _ in range(34):
        bench.second()
    assert bench.pauses() == [1, 2, 4, 8, 9, 9]
    bench.fails = lambda record: False
    for _ in range(9):
        bench.second()
    assert (bench.journal.failed, bench.journal.acknowledged, bool(bench.stored[0].snapshot)) == (False, 1, True)


@contextmanager
def limit(kind, value):
    soft, hard = resource.getrlimit(kind)
    resource.setrlimit(kind, (value, hard))
    try:
        yield
    finally:
        resource.setrlimit(kind, (soft, hard))


@pytest.fixture
def database(tmp_path):
    with closing(Database.create(tmp_path / "group.1.db", VERSIONS, b"", b"row")) as database:
        database.take_over(Owner("group", 1))
        yield database


def report_free(monkeypatch, size):
    monkeypatch.setattr(os, "statvfs", lambda path: SimpleNamespace(f_blocks=1 << 40, f_bfree=size, f_bavail=size, f_frsize=1))


@pytest.mark.extensive
def test_failed_snapshot_gives_its_space_back_and_waits_for_room(database, tmp_path, monkeypatch):
    snapshot, log = bytes(30 << 20), tmp_path / "group.1.db-wal"
    with limit(resource.RLIMIT_FSIZE, 20 << 20), pytest.raises(OSError, match=r"I/O error|full"):
        database.replace(snapshot, b"new")
    assert log.stat().st_size <= 8 << 20
    report_free(monkeypatch, 12 << 20)
    with pytest.raises(OSError, match="a snapshot needs"):
        database.replace(snapshot, b"new")
    report_free(monkeypatch, 30 << 20)
    database.replace(snapshot, b"new")
    assert database.read()[1] == [b"new"]


def test_compaction_starts_only_if_it_fits(tmp_path, monkeypatch, caplog):
    report_free(monkeypatch, 1 << 20)
    world = formed(1, directory=tmp_path)
    assert [submit(world, 1, command) for command in (bytes(30_000), b"second", b"third")] == [b"1", b"2", b"3"]
    assert "postponing a compaction, so the state directory keeps growing: [Errno 28] a snapshot needs" in caplog.text
    assert "stops voting" not in caplog.text


def test_rows_reuse_the_pages_of_an_abandoned_compaction(database, tmp_path):
    database.append_with_part(b"row", memoryview(bytes(200_000)), b"first", is_last=False)
    database.checkpoint()
    size = (tmp_path / "group.1.db").stat().st_size
    for row in (b"abandons it", bytes(150_000)):
        database.append(row)
    database.checkpoint()
    assert (tmp_path / "group.1.db").stat().st_size == size


@pytest.mark.parametrize("is_restarted", [False, True])
def test_writes_and_compactions_need_no_new_descriptor(tmp_path, is_restarted):
    world = formed(1, directory=tmp_path)
    if is_restarted:
        world.start(1)
    with limit(resource.RLIMIT_NOFILE, 0):
        results = [submit(world, 1, command) for command in (bytes(1000), b"starts a compaction")]
        world.run(1)
        world[1].storage._database.checkpoint()
        results.append(submit(world, 1, b"third"))
    assert (results, len(world[1].storage._database.read()[0]) > 1000) == ([b"1", b"2", b"3"], True)


def test_replica_that_watches_its_directory_survives_a_lack_of_descriptors(tmp_path):
    (tmp_path / "group.1.db.damaged").touch()
    world = World(1, machine=Journal, directory=tmp_path)
    with limit(resource.RLIMIT_NOFILE, 0):
        world.run(2)
    assert world[1].core.status.state is State.LOST


def test_deleted_serial_file_is_created_again(tmp_path):
    world = formed(1, directory=tmp_path)
    (tmp_path / "group.1.db-serial").unlink()
    submit(world, 1, b"first")
    world.kill(1)
    with closing(StateDirectory(tmp_path, "group", 1, [1])) as storage:
        assert not storage._database.lost_writes
