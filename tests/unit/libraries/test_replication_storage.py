"""With a state directory, a confirmed command is on a majority's disks."""

import os
import shutil
import sqlite3
from contextlib import closing

import pytest

from devtools.replication.steps import Journal, ask, begin, data, formed, read, restart, states, submit
from devtools.replication.world import World
from libcpg import Address, BadOperation, ConfigurationChange
from libcpg.replication import Core, State, StateDirectory
from libcpg.replication.protocol.log import Log
from libcpg.replication.state.commands import write_command
from libcpg.replication.upkeep.managed_state import ManagedState


@pytest.fixture
def world(tmp_path):
    world = formed(directory=tmp_path / "state")
    assert submit(world, 1, b"kept") == b"1"
    return world


@pytest.mark.parametrize("nodes", [(1, 2, 3), (1, 2), (1, 3), (2, 3)])
def test_majority_resumes_after_a_power_failure(world, nodes):
    before = world[1].core.status
    restart(world, nodes, create=True)
    assert submit(world, nodes[1], b"next") == b"2"
    after = world[nodes[1]].core.status
    assert (after.history, after.epoch > before.epoch) == (before.history, True)


@pytest.mark.extensive
def test_write_waits_for_a_majority_of_disks_but_a_read_does_not(world):
    world.run(1)
    world.sync_seconds = lambda node: 0.3 if node != 2 else 0.001
    for node in world.nodes:
        began, last = world.now, world[node].core._log.last
        assert read(world, node) == b""
        assert (world.now - began < 0.1, world[node].core._log.last) == (True, last)
    began = world.now
    assert submit(world, 2, b"slow") == b"2"
    assert 0.3 <= world.now - began < 0.4


@pytest.mark.parametrize("node", [1, 3])
def test_replica_that_is_cut_off_answers_no_read(world, node):
    world.run(1)
    world.blocked = lambda sender, receiver, data: node in (sender, receiver)
    outcomes = []
    assert world[node].core.status.state is State.READY
    world[node].core.barrier(outcomes.append)
    world[node].wake()
    assert (submit(world, 2, b"second"), outcomes) == (b"2", [])


def test_read_waits_for_a_write_that_only_the_others_have(world):
    world.run(1)
    world.blocked = lambda sender, receiver, data: receiver == 3
    assert submit(world, 1, b"second") == b"2"
    world.blocked = lambda sender, receiver, data: False
    assert world[3].state.data == [b"kept"]
    assert (read(world, 3), world[3].state.data) == (b"", [b"kept", b"second"])


def test_read_follows_the_replicas_own_earlier_commands(world):
    begin(world, 2, b"unconfirmed")
    read(world, 2)
    assert world[2].state.data == [b"kept", b"unconfirmed"]


def test_slow_disk_of_the_leader_delays_nothing(world):
    world.sync_seconds = lambda node: 60 if node == 1 else 0.001
    began = world.now
    assert [submit(world, 1, b"x") for _ in range(3)] == [b"2", b"3", b"4"]
    assert world.now - began < 0.2


@pytest.mark.extensive
def test_follower_fills_a_gap_while_the_leaders_disk_hangs(world):
    world.run(1)
    world.sync_seconds = lambda node: 600 if node == 1 else 0.001
    world.disconnect(3, 0.5)
    begin(world, 1, b"missed")
    world.run(1)
    assert submit(world, 2, b"next", 2) == b"3"


@pytest.mark.extensive
def test_compaction_bounds_the_log_on_disk(tmp_path):
    world = World(1, machine=ManagedState, directory=tmp_path)
    for number in range(100):
        submit(world, 1, write_command("key", b"%d" % number))
    world.kill(1)
    with closing(sqlite3.connect(tmp_path / "group.1.db")) as database:
        assert database.execute("SELECT count(*) FROM journal").fetchone()[0] < 5
    world.start(1)
    assert (read(world, 1), world[1].state.data) == (b"", {"key": b"99"})


@pytest.fixture
def compacting(tmp_path):
    """A single replica that has begun to store a large snapshot, and the commands that it has confirmed."""
    world, commands = formed(1, directory=tmp_path), [bytes(3000), b"starts the compaction"]
    for command in commands:
        submit(world, 1, command)
    assert world[1].core._journal._part
    return world, commands


@pytest.mark.extensive
@pytest.mark.parametrize("writes", [0, 2, 20])
@pytest.mark.parametrize("fault", [None, "full disk"])
def test_writes_continue_during_a_compaction_and_survive_its_interruption(compacting, writes, fault):
    world, commands = compacting
    for number in range(writes):
        commands.append(b"%d" % number)
        assert submit(world, 1, commands[-1]) == b"%d" % len(commands)
    assert (len(world[1].storage._database.read()[0]) > 3000) == (writes == 20)
    if fault:
        world[1].disk_full_until = world.now + 0.2
        world.run(1)
    for _ in range(2):
        world.start(1)
        commands.append(b"next")
        submit(world, 1, b"next")
        assert data(world) == [commands]
        world.run(1)


def test_compaction_finishes_without_further_writes(compacting):
    world, _ = compacting
    world.run(1)
    assert len(world[1].storage._database.read()[0]) > 3000


def test_every_transaction_is_synced_and_private(world):
    assert world[1].storage._database._connection.execute("PRAGMA synchronous").fetchone() == (2,)
    assert {file.stat().st_mode & 0o777 for file in world.directory.iterdir()} == {0o600}


@pytest.mark.extensive
@pytest.mark.parametrize("node", [1, 2, 3])
def test_replica_with_a_full_disk_stops_voting_and_returns(world, node, caplog):
    world[node].disk_full_until = world.now + 6
    assert submit(world, node % 3 + 1, b"second") == b"2"
    assert states(world) == [State.DISK_FAILED if each == node else State.READY for each in world.nodes]
    assert caplog.text.count("stops voting until it can write to its state directory: [Errno 28]") == 1
    world.run(4)
    assert submit(world, node, b"third") == b"3"


def test_full_disks_of_a_majority_confirm_nothing(world):
    world[1].disk_full_until = world[2].disk_full_until = world.now + 60
    assert not isinstance(submit(world, 3, b"second", 2), bytes)


def test_full_database_is_an_os_error(world):
    world[1].storage._database._connection.execute("PRAGMA max_page_count = 1")
    with pytest.raises(OSError, match="full"):
        world[1].storage._database.append(bytes(100_000))


@pytest.mark.extensive
@pytest.mark.parametrize("damage", [lambda old: old[:5000], lambda old: b"", lambda old: old.replace(b"kept", b"evil")])
def test_damaged_file_costs_only_that_replica_its_state(world, damage):
    world.run(1)
    restart(world, ())
    file = world.directory / "group.1.db"
    file.write_bytes(damage(file.read_bytes()))
    restart(world)
    assert (world[1].core.has_state, states(world), data(world)) == (False, [State.READY] * 3, [[b"kept"]] * 3)


@pytest.mark.extensive
@pytest.mark.parametrize("damage", [lambda old: old[:-100], lambda old: old[:-100] + b"\xff" + old[-99:], lambda old: b""])
def test_replica_whose_write_ahead_log_is_damaged_is_no_witness(lagging, tmp_path, damage):
    world, crashed = lagging, tmp_path / "crashed"
    shutil.copytree(world.directory, crashed)  # Closing a database would empty its log.
    restart(world, ())
    (file := crashed / "group.2.db-wal").write_bytes(damage(file.read_bytes()))
    world.directory = crashed
    for _ in range(2):
        restart(world, (1, 2))
        assert states(world) == [State.WAITING] * 2
    world.start(3)
    assert submit(world, 1, b"third") == b"3"


@pytest.mark.extensive
def test_lost_databases_are_not_a_first_start(world):
    restart(world, ())
    for file in world.directory.glob("*.db"):
        file.unlink()
    restart(world, create=True)
    assert states(world) == [State.LOST] * 3


@pytest.mark.extensive
def test_forked_child_leaves_the_parents_log_alone(world):
    if (child := os.fork()) == 0:
        del world[1].storage._database._connection
        os._exit(0)
    os.waitpid(child, 0)
    assert (world.directory / "group.1.db-wal").stat().st_size


def test_core_waits_for_the_disk_without_a_writer(tmp_path):
    for expected in (b"1", b"2"):
        core, outcomes = Core(Journal(), (1, 7), [1], create=True, storage=StateDirectory(tmp_path, "group", 1, [1])), []
        core.handle(ConfigurationChange(b"group", (Address(1, 7),), (), ()), 0)
        core.submit(b"x", outcomes.append)
        for _ in range(5):
            if core.deadline <= 0:
                core.advance(0, len)
        assert outcomes == [expected]
        core.close()
        core.save()
    storage = StateDirectory(tmp_path, "group", 1, [1])
    storage.promise(9)
    assert StateDirectory(tmp_path, "group", 1, [1]).load(Log(machine := Journal()))[0] == 9
    assert machine.data == [b"x"] * 2


# Changing the list of replicas


@pytest.fixture
def lagging(world):
    """Only nodes 2 and 3 have the second command."""
    world.kill(1)
    assert submit(world, 2, b"second") == b"2"
    return world


@pytest.mark.parametrize("replicas", [(1, 2, 4), (1, 2), (1, 2, 3, 4), (1, 2, 3, 4, 5)])
@pytest.mark.extensive
def test_changed_list_resumes_once_all_of_it_runs(lagging, replicas):
    world, epoch = lagging, lagging[2].core.status.epoch
    early = [node for node in replicas if node != 2]
    restart(world, early, create=True, replicas=replicas)
    assert set(states(world)) <= {State.WAITING, State.NO_MAJORITY}
    for node in early:
        with pytest.raises(BadOperation):
            world[node].core.force_recovery()
    world.start(2)
    assert submit(world, replicas[-1], b"third") == b"3"
    assert world[replicas[-1]].core.status.epoch > epoch
    world.run(1)
    restart(world, replicas[-(len(replicas) // 2 + 1) :])
    assert submit(world, replicas[-1], b"fourth") == b"4"


@pytest.mark.extensive
def test_change_that_could_miss_a_majority_is_refused(lagging, caplog):
    world = lagging
    restart(world, (1, 4, 5), create=True, replicas=(1, 4, 5))
    assert states(world) == [State.WAITING] * 3
    assert "go back to the former list" in caplog.text
    with pytest.raises(BadOperation, match="one replica at a time"):
        world[4].core.force_recovery()
    restart(world, (1, 2), replicas=(1, 2, 3))
    assert submit(world, 1, b"third") == b"3"


@pytest.mark.extensive
def test_former_list_cannot_continue_after_the_change(world):
    restart(world, (1, 2, 4), replicas=(1, 2, 4))
    assert world.run(5, lambda: world[2].storage.epoch > 1)
    restart(world, (2, 3), replicas=(1, 2, 3))
    assert State.READY not in states(world)


def test_removed_replica_cannot_bring_back_its_old_state(tmp_path):
    world = formed(2, directory=tmp_path)
    for number, replicas in enumerate([(1, 2), (1,), (1, 2)], 1):
        restart(world, replicas, replicas=replicas)
        assert submit(world, 1, b"x") == b"%d" % number


@pytest.mark.extensive
def test_removed_replica_cannot_vouch_for_a_later_list(world):
    restart(world, (1, 2, 4), replicas=(1, 2, 4))
    assert submit(world, 1, b"second") == b"2"
    world.run(1)
    world.kill(1)
    assert submit(world, 2, b"third") == b"3"
    restart(world, (1, 3, 5), replicas=(1, 3, 5))
    assert states(world) == [State.WAITING] * 3


@pytest.mark.extensive
def test_halves_of_a_list_share_no_token(tmp_path):
    """Neither half can know of the other."""
    world, tokens = World(2, machine=ManagedState, directory=tmp_path), []
    for replicas in [(1, 2), (1,), (2,)]:
        restart(world, replicas, create=True, replicas=replicas)
        world.run(2)
        tokens.append(ask(world, replicas[0], "job").token)
        world.run(1)
    assert 0 < tokens[0] < tokens[1] < tokens[2]


@pytest.mark.parametrize("seconds", [number / 200 for number in range(1, 10)])
@pytest.mark.extensive
def test_change_survives_a_power_failure_at_any_moment(lagging, seconds):
    restart(lagging, (1, 2, 4), replicas=(1, 2, 4))
    lagging.run(seconds)
    restart(lagging, (1, 2, 4))
    assert submit(lagging, 4, b"third") == b"3"
