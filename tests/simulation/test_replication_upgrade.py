"""Rolling upgrades from the real code of earlier releases."""

import pytest

from libcpg import NotSupported
from libcpg.replication import CommandFailed, Entry, State
from libcpg.replication.dictionary_state import Operation, extended_command, write_command
from libcpg.replication.managed_state import ManagedState
from libcpg.replication.transfer import Sizes
from tests.simulation.replication.previous import RC1, RC6, RC9
from tests.simulation.replication.steps import ask, begin, read, states, submit, write
from tests.simulation.replication.world import FAILURE_TIMEOUT, World


def upgrade(world, node):
    world.old.remove(node)
    world.start(node)
    assert world.run(5, world.ready)


@pytest.mark.extensive
@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)], ids=["leader first", "leader last"])
def test_versions_work_together_and_new_features_wait_for_the_last_replica(order, tmp_path, caplog):
    world, items = World(3, machine=ManagedState, old=order, directory=tmp_path), {}
    for node in order:
        for writer in world.nodes:
            items[f"{node} {writer}"] = b"value"
            assert submit(world, writer, write_command(f"{node} {writer}", b"value")) == b""
        for new in set(order) - world.old:
            assert isinstance(ask(world, new).error, NotSupported)
            assert isinstance(write(world, new, "ephemeral", b"", ephemeral=True), CommandFailed)
        upgrade(world, node)
    assert ask(world, order[0]).token
    assert states(world) == [State.READY] * 3
    assert [world[node].state.data for node in order] == [items] * 3
    assert world[2].state.entry("1 1") == Entry(b"value", len(items), None)
    assert "not deterministic" not in caplog.text


@pytest.mark.parametrize("delay", [0, 6 * FAILURE_TIMEOUT], ids=["leader has an earlier snapshot", "later"])
def test_old_replica_stops_if_it_returns_after_the_upgrade(delay):
    world, stopped = World(3, machine=ManagedState, old=[3], sizes=Sizes()), []
    world.on_failure = lambda process, error: (stopped.append(process.node), world.kill(process.node))
    submit(world, 1, write_command("larger than the log that follows", bytes(9999)))
    upgrade(world, 3)
    write(world, 1, "key", b"", ephemeral=True)
    world.run(delay)
    world.old.add(3)
    world.start(3)
    assert states(world) == [State.READY] * 2
    assert stopped == [3]
    assert ask(world, 2).token


def test_old_replica_that_returns_during_the_upgrade_gets_no_answers(caplog):
    world = World(3, machine=ManagedState, old=[3])
    assert world.run(5, world.ready)
    submit(world, 2, extended_command(Operation.UPGRADE, (0, 0), 0, 0, b""))  # Sent while node 3 ran the new version.
    write(world, 2, "key", b"", ephemeral=True)
    outcomes = begin(world, 3, write_command("key", None))
    assert states(world)[:2] == [State.READY] * 2
    assert not outcomes
    assert "must be upgraded" in caplog.text


@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)], ids=["leader first", "leader last"])
@pytest.mark.parametrize("release", [RC1, RC6, RC9])
@pytest.mark.extensive
def test_rolling_upgrade_of_state_directories_keeps_keys_and_tokens(release, order, tmp_path, caplog):
    world, tokens = World(3, machine=ManagedState, old=order, release=release, directory=tmp_path), []
    for node in order:
        submit(world, node, write_command(str(node), b"value"))
        world.stop(node)
        world.old.remove(node)
        world.start(node)
        assert world[node].core.has_state
        assert read(world, node) == b""
        tokens.append(ask(world, node, str(node), waits=False).token)
        assert world[node].state.has_guards == (release != RC1 or not world.old)
        assert world[node].core._log.covers_entries == (release == RC9 or not world.old)
    for node in order:
        world.start(node)
    assert ask(world, 1).token > tokens[2] > tokens[1] > tokens[0] > 0
    assert world[1].state.data == dict.fromkeys("123", b"value")
    assert "not deterministic" not in caplog.text


def test_dictionary_of_rc9_can_rejoin_after_the_upgrade():
    world = World(3, machine=ManagedState, release=RC9)
    token = ask(world, 1).token
    world.old.add(3)
    world.start(3)
    assert ask(world, 3, "another").token == token + 1


@pytest.mark.parametrize(("release", "strict"), [(RC1, True), (RC6, True), (RC6, False), (RC9, False)])
def test_replica_with_an_earlier_digest_stops_if_it_returns_after_the_upgrade(release, strict):
    world, stopped = World(3, machine=ManagedState, release=release, strict=strict), []
    world.on_failure = lambda process, error: (stopped.append(process.node), world.kill(process.node))
    assert ask(world, 1).token
    world.old.add(3)
    world.start(3)
    assert (states(world), stopped) == ([State.READY] * 2, [3])
