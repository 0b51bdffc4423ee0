"""A state directory keeps the state across planned restarts, and the epoch across all."""

import shutil
from pathlib import Path

import pytest

from libcpg import NotSupported
from libcpg.replication import State, storage
from tests.unit.libraries.test_replication_core import begin, formed, states, submit


def restart(world, end, nodes=(1, 2, 3), create=False):
    for node in list(world.processes):
        end(node)
    for node in nodes:
        world.start(node, create=create)


def data(world):
    return [process.state.data for process in world.processes.values()]


@pytest.fixture
def world(tmp_path):
    world = formed(directory=tmp_path / "state")
    assert submit(world, 1, b"kept") == b"1"
    return world


@pytest.mark.parametrize("nodes", [(1, 2, 3), (2, 3)])
def test_planned_restart_loses_nothing(world, nodes):
    before = world[1].core.status
    restart(world, world.stop, nodes, create=True)
    assert submit(world, 3, b"next") == b"2"
    after = world[3].core.status
    assert (after.history, after.epoch > before.epoch) == (before.history, True)


def test_command_that_only_its_submitter_knew_to_be_confirmed_is_kept(world):
    world.partition({3})
    world.run(1)
    world.blocked = lambda sender, receiver, _: sender == 2
    begin(world, 1, b"acknowledged")
    assert world.run(1, lambda: len(world[2].state.data) == 2)
    assert len(world[1].state.data) == 1
    world.blocked = lambda *message: False
    world.partition(detection=0)
    restart(world, world.stop, (1, 3))
    assert submit(world, 3, b"next") == b"3"


@pytest.mark.parametrize("replicas", [1, 2, 3])
def test_snapshot_is_stale_once_the_replica_has_run_again(tmp_path, replicas):
    world = formed(replicas, directory=tmp_path)
    submit(world, 1, b"saved")
    restart(world, world.stop, world.nodes)
    submit(world, 1, b"unsaved")
    before = world[1].core.status
    restart(world, world.kill, world.nodes, create=True)
    assert states(world) == [State.LOST] * replicas
    assert not world[1].core.has_state
    world[replicas].core.force_recovery()
    assert states(world) == [State.READY] * replicas
    assert data(world) == [[b"saved"]] * replicas
    after = world[1].core.status
    assert (after.history != before.history, after.epoch > before.epoch) == (True, True)


def test_forced_recovery_takes_the_newest_stale_snapshot(world):
    world.stop(1)
    submit(world, 2, b"newer")
    world.stop(3)
    world.kill(2)
    world.start(1)
    assert states(world) == [State.NO_MAJORITY]
    world.start(2)
    world.start(3)
    assert states(world) == [State.READY] * 3
    restart(world, world.kill)
    assert states(world) == [State.LOST] * 3
    world[1].core.force_recovery()
    assert submit(world, 1, b"next") == b"3"


def test_create_applies_only_to_the_first_start(world):
    restart(world, world.kill, create=True)
    assert states(world) == [State.LOST] * 3


def test_one_saved_replica_does_not_stand_in_for_two_that_went_on(world):
    world.stop(3)
    submit(world, 1, b"later")
    restart(world, world.kill)
    assert states(world) == [State.LOST] * 3


def test_directory_restored_from_a_backup_is_stale(world, tmp_path):
    restart(world, world.stop, ())
    shutil.copytree(world.directory, tmp_path / "backup")
    restart(world, world.stop)
    submit(world, 1, b"after the backup")
    restart(world, world.stop, ())
    shutil.copytree(tmp_path / "backup", world.directory, dirs_exist_ok=True)
    restart(world, world.stop)
    assert states(world) == [State.LOST] * 3


@pytest.mark.parametrize("damage", [lambda old: old[:-1], lambda old: b"", lambda old: old[:60] + b"\xff" * 4 + old[64:]])
@pytest.mark.parametrize("name", ["group.1.snapshot", "group.1.epoch"])
def test_damaged_file_costs_only_that_replica_its_state(world, name, damage):
    restart(world, world.stop, ())
    file = world.directory / name
    file.write_bytes(damage(file.read_bytes()))
    restart(world, world.stop)
    assert states(world) == [State.READY] * 3
    assert data(world) == [[b"kept"]] * 3


def test_damaged_snapshot_is_never_restored(world, caplog):
    restart(world, world.stop, ())
    for file in world.directory.glob("*.snapshot"):
        file.write_bytes(file.read_bytes().replace(b"kept", b"evil"))
    restart(world, world.stop)
    assert (states(world), data(world)) == ([State.LOST] * 3, [[]] * 3)
    assert "damaged" in caplog.text


def test_replica_that_cannot_record_a_promise_makes_none(world, caplog):
    ledger = world.directory / "group.2.epoch"
    ledger.rename(ledger.with_suffix(".away"))
    world.kill(1)
    assert State.READY not in states(world)
    assert caplog.text.count("cannot take part in elections") == 1
    ledger.with_suffix(".away").rename(ledger)
    assert submit(world, 2, b"next") == b"2"


@pytest.mark.parametrize("node", [1, 2, 3])
def test_majority_elects_around_a_replica_that_cannot_record_a_promise(world, node):
    restart(world, world.stop)
    ledger = world.directory / f"group.{node}.epoch"
    ledger.rename(ledger.with_suffix(".away"))
    assert submit(world, node % 3 + 1, b"next") == b"2"
    ledger.with_suffix(".away").rename(ledger)
    assert states(world) == [State.READY] * 3


def test_leader_that_cannot_record_a_promise_keeps_its_majority(world):
    (world.directory / "group.1.epoch").unlink()
    world.start(3)
    assert states(world)[:2] == [State.READY] * 2


def test_later_format_is_refused(world, monkeypatch):
    monkeypatch.setattr(storage, "VERSION", 2)
    world.stop(1)
    monkeypatch.undo()
    with pytest.raises(NotSupported, match="format version 2"):
        world.start(1)


def test_format_version_1_opens(tmp_path):
    shutil.copytree(Path(__file__).parents[2] / "data/replication-1", tmp_path, dirs_exist_ok=True)
    world = formed(1, directory=tmp_path / "unused")
    world.directory = tmp_path
    world.start(1)
    assert states(world) == [State.LOST]
    world[1].core.force_recovery()
    assert states(world) == [State.READY]
    assert (data(world), world[1].core.status.epoch) == ([[b"kept"]], 2)


@pytest.mark.parametrize("node", [1, 2])
def test_forced_recovery_from_stale_snapshots_does_not_report_the_loss_again(world, node):
    restart(world, world.stop)
    assert states(world) == [State.READY] * 3
    restart(world, world.kill)
    assert states(world) == [State.LOST] * 3
    world[node].core.force_recovery()
    assert submit(world, node, b"next") == b"2"
