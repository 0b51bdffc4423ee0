"""Rolling upgrades from the real code of 2.0.0, rollbacks to it, and the refusal of anything older."""

import pytest

from libcpg.replication import Entry, OutcomeUnknown, State
from libcpg.replication.protocol import wire
from libcpg.replication.state.commands import update_command, write_command
from libcpg.replication.upkeep.managed_state import ManagedState
from tests.simulation.replication.steps import Journal, ask, begin, data, kind_of, read, states, submit, write
from tests.simulation.replication.world import World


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
    assert {node: each.version for node, each in world[1].core._peers.published.items()} == {2: wire.VERSION, 3: 2}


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
    assert caplog.text.count("on node 3, whose library is older than 2.0.0") == 2
    world.old.clear()
    world.start(3)
    assert states(world) == [State.READY] * 3


@pytest.mark.pure
def test_replica_that_needs_a_later_version_is_refused(caplog):
    world = World(3, machine=Journal)
    world[3].core._report_trailer = lambda: wire.ANNOUNCEMENT[:-4] + (wire.VERSION + 1).to_bytes(4, "little")
    assert State.READY not in states(world)
    assert caplog.text.count("on node 3, whose library is too new") == 2


@pytest.mark.pure
def test_previous_release_neither_acknowledges_nor_applies_an_update_that_reaches_it():
    """That happens if it joins between the submitter's check and the leader's message."""
    world = World(3, machine=ManagedState, old=[3])
    assert world.run(5, world.ready)
    assert read(world, 3) == b""
    world[1].core._judge, last = lambda command: (None, False), world[3].core._log.last
    world.blocked = lambda sender, receiver, data: receiver == 2
    outcomes = begin(world, 1, wire.Version3Command(update_command({"a": b"1", "b": b"2"}, {}, (0, 0))))
    world.run(0.3)
    assert (outcomes, world[3].core._log.last) == ([], last)
    world.blocked = lambda sender, receiver, data: False
    assert (read(world, 3), states(world)) == (b"", [State.READY] * 3)
    assert data(world) == [{"a": b"1", "b": b"2"}] * 3


def test_update_in_flight_fails_if_the_previous_release_takes_the_lead():
    world = World(3, machine=ManagedState)
    assert world.run(5, world.ready)
    world.blocked = lambda sender, receiver, data: kind_of(data) == wire.Kind.REQUEST
    outcomes = begin(world, 3, wire.Version3Command(update_command({"a": b""}, {}, (0, 0))))
    world.run(0.05)
    world.old.add(1)
    world.start(1)
    assert states(world) == [State.READY] * 3
    world.kill(2)
    world.blocked = lambda sender, receiver, data: False
    assert (read(world, 3), world[1].core.status.is_leader, list(map(type, outcomes))) == (b"", True, [OutcomeUnknown])
