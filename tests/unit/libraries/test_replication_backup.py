"""The manual's procedure for backup and restore, and files that disappear."""

import shutil
import sqlite3
from contextlib import closing

import pytest

from libcpg.replication import State
from libcpg.replication.dictionary_state import write_command
from libcpg.replication.managed_state import ManagedState
from tests.simulation.replication.steps import ask, data, formed, restart, states, submit
from tests.simulation.replication.world import World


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
