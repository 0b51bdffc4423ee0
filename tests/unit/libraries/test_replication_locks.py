"""Locks, revisions and ephemeral keys on simulated replicas."""

import math

import pytest

from libcpg import NotSupported, QueueFull
from libcpg.replication import Entry, State, StateLost, managed_state, wire
from libcpg.replication.dictionary_state import SUCCEEDED, Operation, extended_command, write_command
from libcpg.replication.managed_state import ManagedState
from tests.replication.world import FAILURE_TIMEOUT, World
from tests.unit.libraries.test_replication_core import states, submit


def formed(**options):
    world = World(3, machine=ManagedState, **options)
    assert states(world) == [State.READY] * 3
    return world


def ask(world, node, name="lock", grace=FAILURE_TIMEOUT):
    request = world[node].state.request(name, grace, lambda _: None)
    world[node].wake()
    assert world.run(5, lambda: request.token or request.queued or request.ended)
    return request


def release(world, node, request):
    request.ended = True
    world[node].wake()


def write(world, node, key, value, ephemeral=False, revision=None):
    owner = world[node].core._owner if ephemeral else (0, 0)
    command = extended_command(Operation.WRITE, owner, revision is not None, revision or 0, write_command(key, value))
    return submit(world, node, command)


def test_waiters_are_served_in_order_with_increasing_tokens():
    world = formed()
    requests = [(node, ask(world, node)) for node in (2, 3, 1, 3, 2)]
    assert ask(world, 1, "another").token
    release(world, *requests.pop(2))
    for place, (node, request) in enumerate(requests):
        world.run(0.2)
        assert [bool(each.token) for _, each in requests[place:]] == [True] + [False] * (len(requests) - place - 1)
        release(world, node, request)
    tokens = [request.token for _, request in requests]
    assert tokens == sorted(set(tokens))


ENDINGS = {
    "exit": lambda world, node: world.kill(node),
    "restart": lambda world, node: world.start(node),
    "hang": lambda world, node: world.pause(node, 4),
    "partition": lambda world, node: world.partition({node}, detection=2 * FAILURE_TIMEOUT),
    "daemon restart": lambda world, node: world.disconnect(node, 1),
}


@pytest.mark.parametrize("node", [1, 2], ids=["leader", "follower"])
@pytest.mark.parametrize("ending", ENDINGS)
def test_lock_and_ephemeral_key_end_with_their_owner(ending, node):
    world = formed()
    holder, waiter = ask(world, node), ask(world, 3)
    write(world, node, "ephemeral", b"", ephemeral=True)
    write(world, node, "kept", b"", ephemeral=True)
    write(world, 3, "kept", b"")
    ENDINGS[ending](world, node)
    assert world.run(3, lambda: waiter.token)
    assert waiter.token > holder.token
    if ending not in ("exit", "restart"):
        assert holder.ended or holder.valid_until < world.now + FAILURE_TIMEOUT / 6
        assert world.run(5, lambda: holder.lost)
    assert world.run(3, lambda: list(world[3].state.data) == ["kept"])


@pytest.mark.parametrize("ending", ENDINGS)
def test_holder_keeps_the_lock_when_the_leader_fails(ending):
    world = formed()
    holder = ask(world, 2, grace=3 * FAILURE_TIMEOUT)
    ENDINGS[ending](world, 1)
    world.run(6)
    assert not holder.ended
    assert not ask(world, 3).token


def test_waiter_that_was_cut_off_queues_again():
    world = formed()
    holder, waiter = ask(world, 1), ask(world, 3)
    world.partition({3})
    world.run(2)
    world.partition()
    release(world, 1, holder)
    assert world.run(3, lambda: waiter.token)


def test_queues_and_owners_survive_a_state_transfer():
    world = formed()
    ask(world, 2), ask(world, 1), write(world, 2, "key", b"", ephemeral=True)
    world.run(6 * FAILURE_TIMEOUT)
    world.start(3)
    assert states(world) == [State.READY] * 3
    assert world[3].state.snapshot() == world[1].state.snapshot()
    assert world[3].state.entry("key") == Entry(b"", 1, 2)


@pytest.mark.parametrize("survivors", [(), (3,)])
def test_tokens_increase_across_a_power_failure(tmp_path, survivors):
    world = formed(directory=tmp_path)
    world.partition({3})
    holder = ask(world, 1)
    world.partition(detection=0)
    for node in {*world.nodes} - {*survivors}:
        world.start(node)
    assert states(world) == [State.LOST] * 3
    assert isinstance(ask(world, 3).error, StateLost)
    world[3].core.force_recovery()
    world.run(2)
    assert ask(world, 3).token > holder.token


def test_revision_detects_a_value_that_came_back():
    world = formed()
    assert write(world, 1, "key", b"a", revision=0) == SUCCEEDED
    seen = world[1].state.entry("key")
    for value in (b"b", b"a"):
        submit(world, 1, write_command("key", value))
    assert write(world, 1, "key", b"c", revision=seen.revision) != SUCCEEDED
    assert write(world, 1, "key", None, revision=seen.revision + 2) == SUCCEEDED
    assert world[1].state.entry("key") is None


def test_new_features_are_refused_until_all_replicas_have_them():
    world = World(3, machine=ManagedState)
    world[3].core._traits &= ~wire.EXTENDED
    world[3].core._managed = None
    submit(world, 1, write_command("old", b""))
    assert isinstance(ask(world, 1).error, NotSupported)
    assert "all replicas" in str(write(world, 1, "key", b"", ephemeral=True))
    with pytest.raises(NotSupported):
        world[1].state.entry("old")
    world.start(3)
    world.run(2)
    assert ask(world, 1).token
    assert world[3].state.entry("old") == Entry(b"", 1, None)


def test_requests_are_limited(monkeypatch):
    monkeypatch.setattr(managed_state, "REQUEST_LIMIT", 1)
    state = ManagedState()
    state.request("a", math.inf, print)
    with pytest.raises(QueueFull):
        state.request("b", math.inf, print)
