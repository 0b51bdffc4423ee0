"""Whatever an operator leaves in the state directories, the service has the confirmed state or a backup's, or stops and says why.

A service stores ``old``, restarts, and stores ``confirmed`` on nodes 1 and 2. Each row then changes the files of the first one,
two or three nodes. Node 3 never had the last write, so it is lost if node 1 or 2 counts as intact when it is not.
"""

import gzip
import logging
import os
import shutil
import sqlite3
from functools import partial
from itertools import product
from typing import NamedTuple

import pytest

from corosyncsim.applications.host import _connect_without_syncs
from devtools.replication.steps import Journal, submit
from devtools.replication.world import World
from libcpg import BadOperation
from libcpg.replication import State
from libcpg.replication.disk.backup import write_backup

pytestmark = pytest.mark.extensive

NODES = (1, 2, 3)
OLD, CONFIRMED, BACKUP, OTHER = [b"old"], [b"old", b"confirmed"], [b"old", b"backup"], [b"other"] * 30
CONDITIONS = ("present", "absent", "empty", "cut", "old", "other")
BACKUPS = ("backup", "cut backup", "compressed backup", "misnamed backup")


class Row(NamedTuple):
    db: str = "present"
    wal: str = "present"
    serial: str = "present"
    epoch: str = "present"


ENDINGS = Row("db", "db-wal", "db-serial", "epoch")
ONE_CHANGE = [Row(**{file: condition}) for file in Row._fields for condition in CONDITIONS[1:]] + [Row(db) for db in BACKUPS]
ONE_FILE = [Row(*["absent"] * 4)._replace(**{file: "present"}) for file in Row._fields[1:]]
ONE_FILE += [Row(db, "absent", "absent", "absent") for db in (*CONDITIONS, *BACKUPS)]


class Hosts(World):
    """Each node has a directory of its own."""

    def __init__(self, root, group="group", seed=1):
        self.root = root
        self.group = group
        super().__init__(3, seed, machine=Journal, create=False)

    def start(self, node, *, create=False):
        self.directory = self.root / str(node)
        super().start(node, create=create)

    def end(self, ending):
        """Stop the running replicas, and return each node's files. Closing a database merges its log, which a crash does not."""
        self.run(1)
        crashed = {node: self.files(node) for node in self.processes}
        for node in crashed:
            self.stop(node)
        for node in crashed if ending == "crashed" else ():
            self.lay_out(node, crashed[node])
        return {node: self.files(node) for node in NODES}

    def files(self, node):
        return {file.name.split(".", 2)[-1]: file.read_bytes() for file in (self.root / str(node)).iterdir()}

    def lay_out(self, node, files):
        shutil.rmtree(folder := self.root / str(node))
        folder.mkdir()
        for ending, data in files.items():
            (folder / ("saved" if ending == "misnamed" else f"{self.group}.{node}.{ending}")).write_bytes(data)

    def serve(self, nodes, commands):
        for node in nodes:
            self.start(node, create=True)
        assert [submit(self, 1, command) for command in commands][-1].isdigit()

    def states(self):
        """Return the states that ready replicas have."""
        self.run(2)
        return [each.state.data for each in self.processes.values() if each.core.status.state is State.READY]


@pytest.fixture(scope="module", autouse=True)
def without_syncs():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", lambda descriptor: None)
        patch.setattr(sqlite3, "connect", partial(_connect_without_syncs, sqlite3.connect))
        yield


@pytest.fixture(scope="module", params=["closed", "crashed"])
def sources(request, tmp_path_factory):
    """Each node's files by condition, and a backup."""
    ending, root = request.param, tmp_path_factory.mktemp("sources")
    world, other = Hosts(root / "ours"), Hosts(root / "other", "other", seed=2)
    world.serve(NODES, OLD)
    old = world.end(ending)
    world.serve((1, 2), CONFIRMED[-1:])
    present = world.end(ending)
    for node in NODES:
        world.lay_out(node, old[node])
    world.serve(NODES, BACKUP[-1:])
    write_backup(root / "backup", world[1].core._final_record(), group=b"group", node=1, replicas=NODES, state_directory=None)
    world.end(ending)
    other.serve(NODES, OTHER)
    return {"present": present, "old": old, "other": other.end(ending), "backup": (root / "backup").read_bytes()}


def files_of(row, node, sources):
    files, backup = dict(sources["present"][node]), sources["backup"]
    for ending, condition in zip(ENDINGS, row, strict=True):
        own = files.pop(ending, None)
        choices = {"present": own, "absent": None, "empty": b"", "cut": own and own[: len(own) // 2]}
        choices |= {name: sources[name][node].get(ending) for name in ("old", "other")}
        choices |= {"backup": backup, "cut backup": backup[: len(backup) // 2], "compressed backup": gzip.compress(backup)}
        if condition == "misnamed backup":
            files["misnamed"] = backup
        elif choices[condition] is not None:
            files[ending] = choices[condition]
    if row.db != "present":
        files.pop("db-shm", None)
    return files


def looks_healthy(row, sources):
    """Return whether the files are those of an earlier moment, with nothing left that tells of a later one."""
    has_lost_writes = row.db == "old" or (row.db == "present" and row.wal != "present" and "db-wal" in sources["present"][1])
    return has_lost_writes and row.serial == "old" and row.epoch != "absent"


def check(row, count, create, sources, root, caplog):
    case = f"{row} on {count}, create={create}"
    world = Hosts(root, seed=3)
    for node in NODES:
        world.kill(node)
        world.lay_out(node, files_of(row if node <= count else Row(), node, sources))
    files = world.files(1)
    is_empty = not files
    caplog.clear()
    try:
        for nodes in ((1, 3), (2,)):
            for node in nodes:
                world.start(node, create=create)
            states = world.states()
            if count == 3 and is_empty:
                assert states == ([[]] * 3 if create and nodes == (2,) else []), case
                continue
            if looks_healthy(row, sources) and OLD in states:
                return
            assert all(state == CONFIRMED for state in states), case
        if states or is_empty:
            assert len(states) == 3 or count > 1, case
            return
        assert count > 1, case
        assert {each.core.status.state for each in world.processes.values()} == {State.LOST}, case
        # LOST says that too few replicas have state. The log must add why, if a replica has lost some or none has any.
        if count == 3 or set(files) != {"saved"}:
            assert any(record.levelno == logging.ERROR and "this replica" in record.message for record in caplog.records), case
        if count == 3:
            assert recover(world) in recoverable(row), case
    finally:
        for node in list(world.processes):
            world.kill(node)


def recover(world, node=1):
    try:
        world[node].core.force_recovery()
    except BadOperation:
        return "refused"
    states = world.states()
    assert states == [states[0]] * 3
    return states[0]


def recoverable(row):
    """Return what a forced recovery may give. A database without its log has the state of its last checkpoint."""
    by_database = {
        "present": [CONFIRMED] if row.wal == "present" else [CONFIRMED, OLD],
        "absent": [[], "refused"],
        "old": [OLD] if row.wal == "old" else [OLD, []],
        "other": [OTHER[:length] for length in range(len(OTHER) + 1)],
        "backup": [BACKUP],
    }
    return by_database.get(row.db, ["refused"])


@pytest.mark.parametrize("create", [False, True])
@pytest.mark.parametrize("count", NODES)
def test_one_changed_file_or_one_remaining_file(sources, tmp_path, caplog, count, create):
    for row in ONE_CHANGE + ONE_FILE:
        check(row, count, create, sources, tmp_path, caplog)


@pytest.mark.parametrize("db", BACKUPS)
def test_recovery_on_another_node_gives_the_backup_or_is_refused(sources, tmp_path, db):
    world = Hosts(tmp_path, seed=3)
    for node in NODES:
        world.kill(node)
        world.lay_out(node, files_of(Row(db if node == 2 else "absent", "absent", "absent", "absent"), node, sources))
        world.start(node)
    assert (world.states(), recover(world, 3)) == ([], BACKUP if db == "backup" else "refused")


def alone(db):
    return Row(db, "absent", "absent", "absent")


def start_with(rows, sources, root):
    """Start the replicas of those nodes that have a row."""
    world = Hosts(root, seed=3)
    for node, row in zip(NODES, rows, strict=True):
        world.kill(node)
        world.lay_out(node, files_of(row or Row(), node, sources))
        if row:
            world.start(node)
    assert world.states() == []
    return world


@pytest.mark.parametrize("overlooked", [Row(), Row(*["old"] * 4), alone("old")], ids=["newer", "older", "another copy"])
@pytest.mark.parametrize("db", BACKUPS)
def test_recovery_does_not_choose_between_a_backup_and_an_overlooked_directory(sources, tmp_path, db, overlooked):
    world = start_with([alone(db), alone("absent"), overlooked], sources, tmp_path)
    for _ in range(2):
        for node in NODES:
            with pytest.raises(BadOperation, match="directory of node 3 is not empty"):
                world[node].core.force_recovery()
        world[1].storage.promise(100)  # This writes the ledger, whose absence has given the backup away.
        world.start(1)
        assert world.states() == []
    world.kill(3)
    world.lay_out(3, {})
    world.start(3)
    assert (world.states(), recover(world)) == ([], BACKUP if db == "backup" else "refused")


def test_recovery_does_not_choose_between_a_copied_database_and_an_overlooked_directory(sources, tmp_path):
    world = start_with([alone("old"), Row(), alone("absent")], sources, tmp_path)
    with pytest.raises(BadOperation, match="node 1 has a backup, but the state directory of node 2 is not empty"):
        world[3].core.force_recovery()


@pytest.mark.parametrize("db", BACKUPS)
def test_recovery_gives_the_other_state_once_the_backup_is_moved_away(sources, tmp_path, db):
    world = start_with([alone(db), alone("absent"), Row(*["old"] * 4)], sources, tmp_path)
    world.kill(1)
    world.lay_out(1, {})
    world.start(1)
    assert (world.states(), recover(world)) == ([], OLD)


def test_overlooked_directory_that_arrives_during_a_recovery_is_not_chosen(sources, tmp_path):
    world = start_with([alone("backup"), None, alone("absent")], sources, tmp_path)
    world[1].core.force_recovery()
    world.pause(1, 0.1)
    world.start(2)
    assert (world.states(), recover(world)) == ([], "refused")


@pytest.mark.parametrize(
    ("rows", "state"),
    [
        ([alone("backup")] * 3, BACKUP),
        ([alone("backup"), alone("misnamed backup"), Row("cut", "absent")], BACKUP),
        ([Row(), Row("cut", "absent"), Row("cut", "absent")], CONFIRMED),
        ([Row(), Row(serial="absent"), Row(serial="absent")], CONFIRMED),
    ],
    ids=["one backup everywhere", "a backup and unusable files", "damaged databases", "stale databases"],
)
def test_recovery_without_a_choice_is_not_refused(sources, tmp_path, rows, state):
    assert recover(start_with(rows, sources, tmp_path)) == state


def test_restored_state_is_no_longer_a_backup(sources, tmp_path):
    world = start_with([alone("backup"), alone("absent"), alone("absent")], sources, tmp_path)
    assert recover(world) == BACKUP
    world.kill(1)
    submit(world, 2, b"later")
    files = world.end("closed")
    for node in (1, 3):
        world.lay_out(node, {ending: data for ending, data in files[node].items() if ending != "db-serial"})
    for node in NODES:
        world.start(node)
    assert (world.states(), recover(world)) == ([], [*BACKUP, b"later"])


@pytest.mark.exhaustive
@pytest.mark.timeout(600)
@pytest.mark.parametrize("db", CONDITIONS + BACKUPS)
def test_every_combination(sources, tmp_path, caplog, db):
    """A ledger counts by its presence alone, which the test above shows."""
    for *others, count in product(CONDITIONS, CONDITIONS, ("present", "absent"), (1, 3)):
        check(Row(db, *others), count, True, sources, tmp_path, caplog)
