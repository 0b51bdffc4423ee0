"""A replica does not serve if its commands differ from the group's, or its replay from its record."""

import errno

import pytest

from devtools.replication.steps import Journal, begin, data, formed, raising, read, restart, states, submit, watch_stops
from devtools.replication.world import World
from libcpg import BadOperation
from libcpg.replication import Diverged, NotApplied, State
from libcpg.replication.protocol import digests
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.state.commands import write_command


class Fixed(Journal):
    """Accepts the command that ``Journal`` rejects."""

    def apply(self, command):
        return super().apply(command.replace(b"bad", b"fixed"))


@pytest.fixture(params=[False, True], ids=["default", "strict"])
def strict(request):
    return request.param


@pytest.fixture
def world(tmp_path):
    """The last command has failed, and replicas that start from now on would apply it."""
    world = formed(directory=tmp_path, sizes=Sizes())
    for command in (b"kept", b"bad"):
        submit(world, 1, command)
    world.run(0.05)
    world.machine = Fixed
    return world


@pytest.mark.extensive
@pytest.mark.parametrize("end", [World.stop, World.kill])
def test_rolling_deployment_keeps_the_past(world, end):
    for node in world.nodes:
        end(world, node)
        world.start(node)
        assert (world[node].core.has_state, read(world, node)) == (end is World.stop, b"")
    assert data(world) == [[b"kept"]] * 3
    assert submit(world, 1, b"bad") == b"2"
    world.run(0.05)
    restart(world)
    assert submit(world, 1, b"next") == b"3"


@pytest.mark.extensive
def test_differing_replay_does_not_serve_and_the_previous_code_resumes(world, caplog):
    restart(world, create=True)
    assert states(world) == [State.DIVERGED] * 3
    assert "start the previous version" in caplog.text
    assert isinstance(submit(world, 1, b"x", 0.1), NotApplied)
    for code in (Journal, Fixed):
        for node in world.nodes:
            world.stop(node)
        world.machine = code
        restart(world)
        assert (read(world, 1), data(world)) == (b"", [[b"kept"]] * 3)


def test_promise_does_not_erase_the_recorded_results(world):
    world.start(3)
    epoch = world[3].storage.epoch
    assert world.run(5, lambda: world[3].storage.epoch > epoch)
    for code in (Fixed, Journal):
        world.machine = code
        world.start(3)
        assert world[3].core.has_state == (code is Journal)


@pytest.mark.extensive
def test_forced_recovery_accepts_a_differing_replay(world):
    restart(world)
    assert states(world) == [State.DIVERGED] * 3
    world[2].core.force_recovery()
    assert (states(world), data(world)) == ([State.READY] * 3, [[b"kept", b"fixed"]] * 3)
    restart(world)
    assert submit(world, 1, b"next") == b"3"


def test_list_cannot_change_from_a_differing_replay(world):
    with pytest.raises(BadOperation, match=r"go back to the list of replicas \[1, 2, 3\]"):
        restart(world, (1, 2), replicas=(1, 2))


@pytest.mark.extensive
def test_unfinished_list_change_does_not_adopt_a_differing_replay(tmp_path):
    world = formed(2, directory=tmp_path, sizes=Sizes())
    before = world.back_up(2)
    restart(world, replicas=(1, 2, 3))
    submit(world, 1, b"bad")
    world.run(0.1)
    world.roll_back(2, before)
    world.machine = Fixed
    restart(world)
    assert states(world)[0] is State.DIVERGED


@pytest.mark.extensive
def test_strict_replica_that_catches_up_through_new_code_is_never_ready(tmp_path):
    world = formed(directory=tmp_path, sizes=Sizes(), strict=True)
    world.machine = Fixed
    stopped = watch_stops(world)
    world.stop(3)
    submit(world, 1, b"bad")
    world.start(3)
    core = world[3].core
    assert not world.run(1, lambda: core.status.state is State.READY)
    assert stopped == {3: Diverged}


@pytest.mark.parametrize("node", [1, 3], ids=["leader", "follower"])
@pytest.mark.parametrize(
    ("apply", "strict"),
    [
        pytest.param(raising(MemoryError()), False, id="out of memory"),
        pytest.param(raising(RecursionError()), True, id="strict, out of stack"),
        pytest.param(raising(OSError(errno.EMFILE, "Too many open files")), False, id="out of descriptors"),
        pytest.param(raising(MemoryError()), True, id="strict, out of memory"),
        pytest.param(lambda command: b"other", True, id="strict, other result"),
    ],
)
def test_replica_that_alone_fails_to_apply_a_command_stops(node, apply, strict):
    world = formed(strict=strict)
    stopped = watch_stops(world)
    world[node].state.apply = apply
    begin(world, 2, b"x")
    assert (states(world), stopped) == ([State.READY] * 2, {node: Diverged})
    assert submit(world, 2, b"y") == b"2"


@pytest.mark.parametrize("replicas", [2, 3])
def test_without_a_majority_that_agrees_none_serves_and_none_stops(replicas, caplog):
    world = formed(replicas, strict=True)
    for node in world.nodes[1:]:
        world[node].state.apply = lambda command, node=node: b"from %d" % node
    begin(world, 1, b"x")
    assert states(world) == [State.DIVERGED] * replicas
    assert "not deterministic" in caplog.text
    assert not any(process.core.has_state for process in world.processes.values())
    with pytest.raises(BadOperation, match="first restart"):
        world[1].core.force_recovery()


def fork(directory, writes, end, restarts, **options):
    """Only node 1, which is down, has three confirmed keys. The others have gone on without them. All results are equal."""
    world = World(3, directory=directory, sizes=Sizes(), **options)
    submit(world, 1, write_command("common", b""))
    world.run(0.1)
    world.kill(3)
    backup = world.back_up(2)
    for number in range(3):
        if number < restarts:
            world.start(2)
            assert read(world, 2) == b""
        assert submit(world, 1, write_command(f"old {number}", b"")) == b""
    world.run(0.1)
    end(world, 1)
    world.roll_back(2, backup)
    restart(world, (2, 3))
    for number in range(writes):
        assert submit(world, 2, write_command(f"new {number}", b"")) == b""
    world.run(0.1)
    return world


@pytest.mark.parametrize("writes", [1, 3, 5], ids=["longer", "as long", "shorter"])
@pytest.mark.parametrize(
    ("end", "restarts"), [(World.kill, 0), (World.stop, 1), (World.stop, 3)], ids=["older epoch", "same epoch", "newer epoch"]
)
@pytest.mark.extensive
def test_stray_log_is_never_ready_and_is_kept(tmp_path, writes, end, restarts, strict):
    world = fork(tmp_path, writes, end, restarts, strict=strict)
    stopped = watch_stops(world)
    for node in (2, 3) if end is World.stop else ():  # Then no replica has a log to compare, only a snapshot.
        world.stop(node)
        world.start(node)
    for _ in range(2):
        world.start(1)
        stray = world[1]
        assert not world.run(0.5, lambda stray=stray: stray.core.status.state is State.READY)
        assert (stopped.pop(1), list(stray.state.data)) == (Diverged, ["common", "old 0", "old 1", "old 2"])
    assert (read(world, 3), len(world[3].state.data)) == (b"", 1 + writes)


@pytest.mark.extensive
@pytest.mark.pure
def test_stray_log_that_is_too_old_to_compare_is_never_ready(tmp_path, monkeypatch, strict):
    monkeypatch.setattr(digests, "DIGEST_WINDOW", 2)
    world = fork(tmp_path, 12, World.kill, 0, strict=strict)
    stopped = watch_stops(world)
    world.start(1)
    core = world[1].core
    assert world[2].core._log.entry_digests.at(core._log.commit) is None
    assert not world.run(1, lambda: core.status.state is State.READY)
    assert stopped == {1: Diverged}


@pytest.mark.extensive
def test_replica_that_lags_does_not_count_towards_a_stray_majority(tmp_path, strict):
    world = formed(strict=strict, directory=tmp_path, sizes=Sizes())
    submit(world, 1, b"common")
    world.run(0.1)
    world.kill(3)
    backup = world.back_up(2)
    for _ in range(3):  # Node 1 gets a newer epoch than the others will have, but no more entries.
        world.start(2)
        assert read(world, 2) == b""
    world.stop(1)
    world.roll_back(2, backup)
    restart(world, (2, 3))
    assert read(world, 2) == b""
    stopped = watch_stops(world)
    world.start(1)
    world.run(0.5)
    world.sync_seconds = lambda node: 0.03 if node == 3 else 0.004
    begin(world, 2, b"next")
    world.run(0.02)
    world.pause(2, 0.1)
    assert (states(world), stopped) == ([State.READY] * 2, {1: Diverged})


@pytest.mark.parametrize("restarts", [1, 2, 3])
@pytest.mark.extensive
def test_stray_replica_without_older_digests_stops_before_it_can_be_elected(tmp_path, restarts, strict):
    world = formed(strict=strict, directory=tmp_path)
    submit(world, 1, b"common")
    world.run(0.1)
    backups = {node: world.back_up(node) for node in (2, 3)}
    for _ in range(8):
        submit(world, 1, b"old")
    for _ in range(restarts):  # Each gives node 1 a snapshot and a later epoch.
        world.erase(1)
        world.start(1)
        assert read(world, 1) == b""
    world.stop(1)
    for node, backup in backups.items():
        world.roll_back(node, backup)
    restart(world, (2, 3))
    assert submit(world, 2, b"new") == b"2"
    stopped = watch_stops(world)
    world.start(1)
    assert (states(world), stopped) == ([State.READY] * 2, {1: Diverged})
