"""A replayed command that raises a new exception stops the start, unless the other replicas supply the state."""

import errno
import sqlite3
from contextlib import closing
from itertools import count

import pytest

from corosyncd import OLDEST_RELEASE
from devtools.replication.steps import Journal, begin, data, formed, kind_of, read, restart, states, submit, watch_stops
from devtools.replication.world import TINY, World
from libcpg import BadOperation, TryAgain
from libcpg.replication import CommandFailed, State
from libcpg.replication.protocol.log import MAKE_STRICT
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.protocol.wire import Kind

WRITERS = pytest.mark.parametrize("old", [(), {1}], ids=["today", "2.0.0"])
NUMBERS = count()


class Varying(Journal):
    """No result is ever repeated."""

    def apply(self, command):
        return super().apply(command) + b" %d" % next(NUMBERS)


def failing(base, error):
    class Failing(base):
        def apply(self, command):
            if command == b"fragile":
                raise error
            return super().apply(command)

    return Failing


def crashed(directory, machine, batches, old=(), release="2.0.0", **options):
    """Return a world whose one replica was killed after these batches of commands."""
    world = World(1, machine=machine, directory=directory, sizes=Sizes(), old=old, old_release=release, **options)
    assert world.run(5, world.ready)
    for batch in batches:
        outcomes = [begin(world, 1, command) for command in batch]
        world.run(0.1)
        assert all(outcomes)
    world.kill(1)
    world.old.clear()
    return world


def rows(directory, node=1):
    with closing(sqlite3.connect(directory / f"group.{node}.db")) as database:
        return [database.execute(f"SELECT * FROM {table}").fetchall() for table in ("snapshot", "journal")]


@WRITERS
@pytest.mark.parametrize("error", [ModuleNotFoundError("gone"), KeyError("key"), OSError(errno.EIO, "disk"), TryAgain()])
def test_new_exception_stops_the_start_and_keeps_the_log(tmp_path, old, error):
    world = crashed(tmp_path, Journal, [[b"bad"], [b"first", b"fragile"], [b"last"]], old)
    before, world.machine = rows(tmp_path), failing(Journal, error)
    with pytest.raises(type(error)) as caught:
        world.start(1)
    assert (caught.value, rows(tmp_path)) == (error, before)
    world.machine, world.old = Journal, set(old)
    world.start(1)
    assert (read(world, 1), data(world)) == (b"", [[b"first", b"fragile", b"last"]])


@WRITERS
def test_new_exception_is_found_behind_results_that_vary(tmp_path, old):
    world = crashed(tmp_path, Varying, [[b"first"], [b"bad"], [b"fragile"]], old)
    world.machine = failing(Varying, ImportError())
    with pytest.raises(ImportError):
        world.start(1)


@WRITERS
def test_new_exception_is_found_before_the_service_became_strict(tmp_path, old):
    world = crashed(tmp_path, Journal, [[b"fragile"], [MAKE_STRICT]], old)
    world.machine = failing(Journal, ImportError())
    with pytest.raises(ImportError):
        world.start(1)


def test_new_exception_is_told_from_an_old_one_in_its_batch(tmp_path):
    world = crashed(tmp_path, Journal, [[b"bad", b"fragile", b"bad"]])
    world.machine = failing(Journal, ImportError())
    with pytest.raises(ImportError):
        world.start(1)


@pytest.mark.parametrize(("writer", "reader"), [((), ()), ({1}, ()), ((), {1})], ids=["today", "upgrade", "rollback"])
def test_command_that_raised_before_replays(tmp_path, writer, reader):
    world = crashed(tmp_path, Journal, [[b"bad"], [b"first", b"bad", b"last"], [b"bad"]], writer, OLDEST_RELEASE)
    world.old = set(reader)
    world.start(1)
    assert (read(world, 1), data(world)) == (b"", [[b"first", b"last"]])


@pytest.mark.parametrize(
    ("old", "batches"),
    [((), [[b"first", b"bad", b"last"]]), ({1}, [[b"first"], [b"bad"], [b"last"]])],
    ids=["today", "2.0.0"],
)
def test_command_that_raised_before_replays_among_results_that_vary(tmp_path, old, batches):
    world = crashed(tmp_path, Varying, batches, old)
    world.start(1)
    assert states(world) == [State.DIVERGED]
    world[1].core.force_recovery()
    assert (read(world, 1), data(world)) == (b"", [[b"first", b"last"]])


def test_results_that_varied_before_the_service_became_strict_do_not_count(tmp_path):
    world = crashed(tmp_path, Varying, [[b"first", b"bad"], [MAKE_STRICT]])
    world.start(1)
    assert states(world) == [State.READY]


@pytest.mark.extensive
@pytest.mark.parametrize("seed", range(8))
def test_failures_stay_recorded_through_compactions_transfers_and_failed_writes(tmp_path, seed):
    world = World(3, seed, machine=Journal, directory=tmp_path, sizes=TINY)
    random = world.random
    world.sync_seconds = lambda node: random.uniform(0, 0.03)
    for _ in range(150):
        node, choice = random.choice(world.nodes), random.random()
        for _ in range(random.randint(1, 3)):
            begin(world, node, random.choice((b"bad", b"good")), timeout=1)
        world.run(random.choice((0.005, 0.05)))
        if choice < 0.1:
            world.start(node)
        elif choice < 0.13:
            world[node].disk_full_until = world.now + 0.2
    restart(world)
    assert isinstance(submit(world, 1, b"bad"), CommandFailed)


STRICTER = failing(Journal, ImportError())
CONFIRMED = [b"first", b"fragile", b"last"]


def confirm(world):
    """Confirm a command that the replicas which start from now on cannot replay."""
    for command in CONFIRMED:
        submit(world, 1, command)
    world.run(0.1)
    world.machine = STRICTER
    return world


@pytest.mark.parametrize(
    ("replicas", "old"), [(3, ()), (3, {2, 3}), (2, ()), (5, ())], ids=["three", "beside 3.0.0", "two", "five"]
)
def test_replica_whose_replay_raises_fetches_the_state(tmp_path, replicas, old):
    world = confirm(formed(replicas, directory=tmp_path, sizes=Sizes(), old=old))
    for has_state in (False, True):
        world.start(1)
        assert (world[1].core.has_state, read(world, 1), data(world)) == (has_state, b"", [CONFIRMED] * replicas)


@pytest.mark.parametrize("others", ["absent", "one left", "emptied", "raising", "rolled back"])
def test_replay_raises_and_changes_nothing_unless_a_majority_has_the_state(tmp_path, others):
    world = formed(directory=tmp_path, sizes=Sizes())
    world.run(0.1)
    backups = {node: world.back_up(node) for node in (2, 3)}
    stopped = watch_stops(confirm(world))
    world.kill(1)
    for node in (2,) if others == "one left" else (2, 3):
        world.kill(node)
        if others == "emptied":
            world.erase(node)
        elif others == "rolled back":
            world.roll_back(node, backups[node])
        if others not in ("absent", "one left"):
            world.start(node)
    world.run(0.1)
    before = rows(tmp_path)
    world.start(1)
    assert not world.run(1, lambda: any(1 in process.core._peers.reports for process in world.processes.values()))
    assert (stopped[1], rows(tmp_path)) == (ImportError, before)


def fetching(world):
    """Restart node 1, so that it fails to replay, and waits for a snapshot."""
    confirm(world).blocked = lambda sender, receiver, message: kind_of(message) == Kind.CHUNK
    world.start(1)
    assert world.run(1, lambda: world[1].core._transfer is not None)
    return world


def test_replay_raises_and_keeps_its_log_if_the_others_lose_the_state_meanwhile(tmp_path):
    stopped = watch_stops(world := fetching(formed(directory=tmp_path, sizes=Sizes())))
    for step in (world.erase, world.start):
        for node in (2, 3):
            step(node)
    assert (State.LOST in states(world), stopped) == (False, {1: ImportError})
    world.machine = Journal
    world.start(1)
    assert world[1].state.data == CONFIRMED


def test_forced_recovery_never_accepts_a_replay_that_raised(tmp_path):
    """Node 2 has returned with an older log, so that of node 1 is the newest."""
    world = formed(5, directory=tmp_path, sizes=Sizes())
    world.run(0.1)
    world.stop(2)
    fetching(world)
    for node in (3, 4, 5):
        world.kill(node)
    world.erase(3)
    for node in (2, 3):
        world.start(node)
    world.blocked = lambda *_: False
    assert states(world) == [State.DIVERGED, State.WAITING, State.WAITING]
    with pytest.raises(BadOperation, match="while replaying"):
        world[1].core.force_recovery()
    world[2].core.force_recovery()
    assert State.READY not in states(world)


def test_fetch_resumes_after_the_others_have_restarted(tmp_path):
    world = fetching(formed(directory=tmp_path, sizes=Sizes()))
    for node in (2, 3):
        world.stop(node)
    world.blocked = lambda *_: False
    for node in (2, 3):
        assert State.READY not in states(world)
        world.start(node)
    assert (read(world, 1), data(world)) == (b"", [CONFIRMED] * 3)


def test_list_cannot_change_from_a_replay_that_raises(tmp_path):
    with pytest.raises(ImportError):
        restart(confirm(formed(directory=tmp_path, sizes=Sizes())), (1, 2), replicas=(1, 2))
