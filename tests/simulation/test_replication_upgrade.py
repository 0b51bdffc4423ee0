"""Rolling upgrades from the real code of 3.0.0, rollbacks to it, and the refusal of anything older."""

import pytest

from devtools.replication.previous import previous
from devtools.replication.steps import Journal, ask, data, read, states, submit, write
from devtools.replication.world import World
from libcpg.replication import Entry, State
from libcpg.replication.protocol import wire
from libcpg.replication.state.commands import update_command, write_command
from libcpg.replication.upkeep.managed_state import ManagedState


@pytest.mark.extensive
@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)], ids=["leader first", "leader last"])
@pytest.mark.parametrize("end", [World.stop, World.kill, World.erase])
def test_upgrade_and_rollback_keep_keys_and_tokens(end, order, tmp_path, caplog):
    world, tokens, keys = World(3, machine=ManagedState, old=order, directory=tmp_path), [], []
    for node in order * 2:
        keys.append(str(len(keys)))
        submit(world, node, write_command(keys[-1], b"value"))
        end(world, node)
        world.old ^= {node}
        world.start(node)
        assert read(world, node) == b""
        tokens += [ask(world, each, f"{keys[-1]} {each}", waits=False).token for each in order]
    assert sorted(set(tokens) - {0}) == tokens
    assert write(world, 1, "own", b"", ephemeral=True) == b""
    assert [world[1].state.entry(key) for key in keys] == [Entry(b"value", int(key) + 1, None) for key in keys]
    assert [each.message for each in caplog.records if each.levelname == "ERROR"] == []


def test_replicas_know_each_other_by_their_protocol_versions():
    world = World(3, machine=Journal, old=[3])
    assert world.run(5, world.ready)
    assert {node: each.version for node, each in world[1].core._peers.published.items()} == {2: wire.VERSION, 3: 3}


@pytest.mark.parametrize("machine", [ManagedState, Journal])
@pytest.mark.parametrize("body", [wire.REPORT_PREFIX, b""], ids=["without a version", "without digests"])
def test_older_replica_is_refused_once(machine, body, caplog):
    world = World(3, machine=machine)
    assert world.run(5, world.ready)
    world.old.add(3)
    world.start(3)
    world[3].core._divergence.report_body, world[3].core._report_trailer = lambda: body, bytes
    assert states(world)[:2] == [State.READY] * 2
    assert not world[3].core.has_state
    assert caplog.text.count("on node 3, whose library is older than 3.0.0") == 2
    world.old.clear()
    world.start(3)
    assert states(world) == [State.READY] * 3


def test_replica_of_2_0_0_is_refused(caplog):
    world = World(3, machine=ManagedState)
    assert world.run(5, world.ready)
    world.old, world.old_release = {3}, "2.0.0"
    world.start(3)
    assert states(world)[:2] == [State.READY] * 2
    assert not world[3].core.has_state
    assert caplog.text.count("on node 3, whose library is older than 3.0.0") == 2


@pytest.mark.pure
def test_replica_that_needs_a_later_version_is_refused(caplog):
    world = World(3, machine=Journal)
    world[3].core._report_trailer = lambda: wire.ANNOUNCEMENT[:-4] + (wire.VERSION + 1).to_bytes(4, "little")
    assert State.READY not in states(world)
    assert caplog.text.count("on node 3, whose library is too new") == 2


def test_updates_of_both_releases_are_applied_by_both_and_replayed(tmp_path):
    """3.0.0 marks the entries that have an update."""
    world = World(3, machine=ManagedState, old=[3], directory=tmp_path)
    submit(world, 1, update_command({"a": b"1", "b": b"2"}, {}, (0, 0)))
    submit(world, 3, previous().protocol.wire.Version3Command(update_command({"c": b"3"}, {}, (0, 0))))
    expected = [{"a": b"1", "b": b"2", "c": b"3"}] * 3
    assert ([read(world, node) for node in world.nodes], data(world)) == ([b""] * 3, expected)
    world.old.clear()
    for node in world.nodes:
        world.kill(node)
    for node in world.nodes:
        world.start(node)
    assert ([read(world, node) for node in world.nodes], data(world)) == ([b""] * 3, expected)
