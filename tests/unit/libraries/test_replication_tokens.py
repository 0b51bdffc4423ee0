"""A new service's fencing tokens are exact as doubles, and those of an existing one never fall."""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from devtools.replication.steps import ask, release, restart
from devtools.replication.world import World
from libcpg.replication import State
from libcpg.replication.upkeep.managed_state import ManagedState


def token(world):
    request = ask(world, 1)
    assert world.run(5, lambda: request.token)
    release(world, 1, request)
    world.run(0.1)
    return request.token


def back_up(world):
    file, copy = world.directory / "group.1.db", world.directory / "backup"
    with closing(sqlite3.connect(file)) as database:
        database.execute("VACUUM INTO ?", [str(copy)])
    return {file: copy.read_bytes()}


def force(world):
    assert world.run(1, lambda: world[1].core.status.state is State.LOST)
    world[1].core.force_recovery()
    assert world.run(1, world.ready)


def restore(world, backup):
    world.roll_back(1, backup)
    world.start(1)
    force(world)


@pytest.mark.extensive
@pytest.mark.parametrize("create", [True, False], ids=["created", "forced"])
def test_new_tokens_are_exact_through_many_epochs_a_restore_and_a_change_of_the_list(tmp_path, create, caplog):
    world = World(1, machine=ManagedState, directory=tmp_path, create=create)
    if not create:
        force(world)
    tokens, backup = [token(world), token(world)], back_up(world)
    world[1].storage.promise(10_000)
    world.start(1)
    tokens += [token(world), token(world)]
    restore(world, backup)
    tokens += [token(world), token(world)]
    restart(world, (1, 2), replicas=(1, 2))
    tokens += [token(world), token(world)]
    assert sorted(set(map(float, tokens))) == tokens
    assert "exceed 2**53" not in caplog.text


def from_sample(version, directory):
    shutil.unpack_archive(Path(__file__).parents[2] / f"data/replication-locks-{version}.tar.gz", directory)
    return World(3, machine=ManagedState, directory=directory)


def restore_three(world, backup):
    for node in world.nodes:
        world.erase(node)
    world.roll_back(1, backup)
    restart(world)
    force(world)


@pytest.mark.extensive
@pytest.mark.parametrize("version", [2, 3])
def test_existing_tokens_do_not_fall_when_an_old_backup_is_restored(tmp_path, version, caplog):
    world = from_sample(version, tmp_path)
    backup = back_up(world)
    tokens = [world[1].state.locks.token, token(world)]
    restart(world, (1, 2), replicas=(1, 2))  # This makes the tokens large in both versions.
    caplog.clear()
    tokens += [token(world), token(world)]
    assert caplog.text.count("exceed 2**53") == 1
    restart(world, (), replicas=(1, 2, 3))
    restore_three(world, backup)
    tokens.append(token(world))
    assert sorted(set(tokens)) == tokens


def test_existing_tokens_do_not_fall_when_the_database_is_lost(tmp_path):
    world = from_sample(3, tmp_path)
    before, ledger = world[1].state.locks.token, tmp_path / "group.1.epoch"
    world.run(0.1)
    restore_three(world, {ledger: ledger.read_bytes()})
    assert token(world) > before


def lose(world, pattern):
    """Delete these files of every replica, force a recovery, and return the next token."""
    restart(world, ())
    for file in world.directory.glob(pattern):
        file.unlink()
    restart(world)
    force(world)
    return token(world)


@pytest.mark.parametrize("old", [(), (1, 2, 3)], ids=["new", "upgraded"])
def test_tokens_rise_and_stay_exact_through_total_losses(tmp_path, old):
    world = World(3, machine=ManagedState, directory=tmp_path, old=old)
    tokens = [token(world)]
    world.old.clear()
    restart(world)
    tokens += [token(world), lose(world, "*.db*"), lose(world, "*.db*"), lose(world, "*")]
    assert sorted(set(map(float, tokens))) == tokens
    assert tokens[-1] < 1 << 53


@pytest.mark.parametrize("has_run", [False, True], ids=["before the upgrade", "after it"])
def test_tokens_that_an_earlier_total_loss_has_scaled_rise_through_the_next(tmp_path, has_run):
    world = World(3, machine=ManagedState, directory=tmp_path, old=(1, 2, 3))
    token(world)
    tokens = [lose(world, "*.db*")]
    world.old.clear()
    if has_run:
        world.erase(2)
        restart(world)
        tokens.append(token(world))
        world.run(1)
        world.erase(1), world.erase(3)  # Only the new directory of node 2 is left to tell.
        world.sync_seconds = lambda node: 0.05 if node == 2 else 0.001  # The others elect a leader before it has voted.
    tokens += [lose(world, "*.db*"), lose(world, "*.db*")]
    assert sorted(set(tokens)) == tokens
    assert tokens[0] > 1 << 53
