"""Locks, revisions and ephemeral keys on simulated replicas."""

import math

import pytest

from devtools.replication.steps import ask, begin, kind_of, release, states, submit, write
from devtools.replication.world import FAILURE_TIMEOUT, World
from libcpg import QueueFull
from libcpg.replication import Entry, State, StateLost
from libcpg.replication.protocol import wire
from libcpg.replication.state.commands import NOT_HELD, SUCCEEDED, Operation, extended_command, write_command
from libcpg.replication.upkeep import lock_requests
from libcpg.replication.upkeep.managed_state import ManagedState


def formed(**options):
    world = World(3, machine=ManagedState, **options)
    assert states(world) == [State.READY] * 3
    return world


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


def cut_off(world, node):
    world.blocked = lambda sender, receiver, data: node in (sender, receiver)  # An undetected partition lets some messages pass.
    world.partition({node}, detection=2 * FAILURE_TIMEOUT)


ENDINGS = {
    "exit": lambda world, node: world.kill(node),
    "restart": lambda world, node: world.start(node),
    "hang": lambda world, node: world.pause(node, 4),
    "partition": cut_off,
    "daemon restart": lambda world, node: world.disconnect(node, 1),
}


@pytest.mark.extensive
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


@pytest.mark.extensive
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


@pytest.mark.extensive
def test_queues_and_owners_survive_a_state_transfer():
    world = formed()
    ask(world, 2), ask(world, 1), write(world, 2, "key", b"", ephemeral=True)
    world.run(6 * FAILURE_TIMEOUT)
    world.start(3)
    assert states(world) == [State.READY] * 3
    assert world[3].state.snapshot() == world[1].state.snapshot()
    assert world[3].state.entry("key") == Entry(b"", 1, 2)


@pytest.mark.parametrize("survivors", [(), (3,)])
@pytest.mark.extensive
def test_tokens_and_revisions_increase_across_a_forced_recovery(tmp_path, survivors):
    world, seen = formed(directory=tmp_path), []
    for _ in range(2):
        world.partition({3})
        world.start(1)  # An epoch that node 3 does not know of.
        world.run(2)
        submit(world, 1, write_command("key", b""))
        seen.append((ask(world, 1, f"lock {len(seen)}").token, world[1].state.revision))
        world.partition(detection=0)
        for node in {*world.nodes} - {*survivors}:
            world.erase(node)
            world.start(node)
        assert states(world) == [State.LOST] * 3
        assert isinstance(ask(world, 3).error, StateLost)
        world[3].core.force_recovery()
        world.run(2)
        submit(world, 2, write_command("key", b""))
        seen.append((ask(world, 2, f"lock {len(seen)}").token, world[2].state.revision))
    for column in zip(*seen, strict=True):
        assert list(column) == sorted(set(column))
    assert max(seen)[0] < 1 << 63


@pytest.mark.extensive
def test_lock_is_granted_after_a_power_failure_without_help(tmp_path):
    world = formed(directory=tmp_path)
    holder = ask(world, 1)
    for node in world.nodes:
        world.start(node)
    successor = ask(world, 2)
    assert world.run(5, lambda: successor.token > holder.token)


def test_failed_attempt_does_not_queue():
    world = formed()
    holder = ask(world, 1)
    attempt = ask(world, 2, waits=False)
    assert (attempt.token, attempt.queued, world[2].state.locks.lock_requests(world[2].core._owner)) == (0, True, [])
    release(world, 1, holder)
    world.run(1)
    assert (attempt.token, ask(world, 3, waits=False).token > holder.token) == (0, True)


def test_guarded_write_needs_the_lock_when_it_is_applied():
    world = formed()
    holder, waiter = ask(world, 3), ask(world, 1)

    def guarded(node, request, value):
        return extended_command(Operation.LOCK_CONDITION, world[node].core._owner, request.number, 0, write_command("key", value))

    assert (submit(world, 3, guarded(3, holder, b"holder")), submit(world, 1, guarded(1, waiter, b"waiter"))) == (b"", NOT_HELD)
    world.blocked = lambda sender, receiver, data: 3 in (sender, receiver)
    world.partition({3})
    late = begin(world, 3, guarded(3, holder, b"late"))
    assert world.run(5, lambda: waiter.token)
    world.blocked = lambda *message: False
    world.partition()
    assert world.run(5, lambda: late)
    assert (late, world[3].state.data) == ([NOT_HELD], {"key": b"holder"})


@pytest.mark.extensive
def test_write_does_not_visit_held_locks(monkeypatch):
    world, visits = formed(), []
    held = [ask(world, 1, str(number)) for number in range(20)]
    world.run(0.1)
    monkeypatch.setattr(lock_requests.LockRequests, "_follow", lambda *arguments: visits.append(arguments))
    submit(world, 1, write_command("key", b""))
    world.run(3 * FAILURE_TIMEOUT)
    assert (visits, all(each.valid_until > world.now for each in held)) == ([], True)


def test_revision_detects_a_value_that_came_back():
    world = formed()
    assert write(world, 1, "key", b"a", revision=0) == SUCCEEDED
    seen = world[1].state.entry("key")
    for value in (b"b", b"a"):
        submit(world, 1, write_command("key", value))
    assert write(world, 1, "key", b"c", revision=seen.revision) != SUCCEEDED
    assert write(world, 1, "key", None, revision=seen.revision + 2) == SUCCEEDED
    assert world[1].state.entry("key") is None


def test_requests_are_limited(monkeypatch):
    monkeypatch.setattr(lock_requests, "REQUEST_LIMIT", 1)
    state = ManagedState()
    state.requests.add("a", math.inf, print)
    with pytest.raises(QueueFull):
        state.requests.add("b", math.inf, print)


@pytest.mark.extensive
@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("ring_changes", [True, False])
def test_stalled_ring_expires_nobody(seed, ring_changes):
    """As when another host fails. The heartbeats are out of step, so one replica always seems to fall silent first."""
    world = formed(seed=seed)
    holders = [ask(world, node, str(node), grace=10 * FAILURE_TIMEOUT) for node in world.nodes]
    world.run(world.random.random())
    world.stall(3 * FAILURE_TIMEOUT)
    if ring_changes:
        world.partition(detection=2.9 * FAILURE_TIMEOUT)
    world.run(6 * FAILURE_TIMEOUT)
    assert not any(holder.ended for holder in holders)


def test_requests_of_one_replica_keep_their_order():
    world, granted = formed(), []
    asked = [world[2].request_lock("lock", FAILURE_TIMEOUT, lambda each: each.token and granted.append(each)) for _ in range(3)]
    world[2].wake()
    for count in (1, 2, 3):
        assert world.run(1, lambda count=count: len(granted) == count)
        release(world, 2, granted[-1])
    assert granted == asked


@pytest.mark.parametrize("same_turn", [True, False])
def test_released_lock_is_free_for_the_next_request_of_that_replica(same_turn):
    world = formed()
    holder = ask(world, 2)
    world.stall(0.1)
    begin(world, 2, write_command("in flight", b""))
    world.run(0.02)
    release(world, 2, holder)
    if not same_turn:
        world.run(0.02)
    assert not ask(world, 2).queued


@pytest.mark.extensive
def test_command_from_before_a_forced_recovery_yields_no_token(tmp_path):
    """Its token could repeat one from the lost part of the history. Here it is confirmed before its replica is ready again."""
    world = formed(directory=tmp_path)
    state, core = world[3].state, world[3].core
    ask(world, 3, "another")
    request = state.requests.add("lock", math.inf, lambda _: None)
    state.locks.acquire("lock", core._owner, request.number, core.status.epoch)
    request.lease = core._leases.own
    core._local.history += 1
    state.requests._acquired(core._local, request, core.status.history, wire.NUMBER.pack(state.locks.token))
    assert not request.token


def test_release_by_a_former_leader_is_not_retransmitted():
    """By then, the owner has returned and holds the lock again."""
    world = formed()
    first = ask(world, 3)
    world.run(0.1)
    world.pause(3, 2 * FAILURE_TIMEOUT)
    world.blocked = lambda sender, receiver, data: sender == 1 and kind_of(data) == wire.Kind.APPEND
    assert world.run(2 * FAILURE_TIMEOUT, lambda: world[1].core._log.pending)
    world.blocked = lambda sender, receiver, data: 1 in (sender, receiver)
    world.partition({1}, detection=0)
    assert world.run(5, lambda: first.lost and world.ready(2, 3))
    second = ask(world, 3)
    assert world.run(1, lambda: second.token)
    world.blocked = lambda sender, receiver, data: False
    world.partition(detection=0)
    assert (states(world), second.lost) == ([State.READY] * 3, "")


def test_token_is_not_accepted_after_a_gap_in_the_lease():
    """The leader may have released the request during the gap."""
    world = formed()
    release(world, 3, ask(world, 3))
    world.run(0.1)
    request = world[3].request_lock("lock", FAILURE_TIMEOUT, lambda _: None)
    world[3].wake()
    assert world.run(1, lambda: request.lease)
    first = world[1].state.locks.token + 1
    world[3].core._leases.disconnected()
    world[3].core._leases.is_due = True
    world.blocked = lambda sender, receiver, data: receiver == 3 and kind_of(data) == wire.Kind.APPEND
    world.run(FAILURE_TIMEOUT / 2)
    world.blocked = lambda sender, receiver, data: False
    assert world.run(1, lambda: request.token)
    assert request.token == first + 1
