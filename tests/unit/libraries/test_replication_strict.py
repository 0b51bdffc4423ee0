"""A new service is strict, no healthy one stops because of that, and one that was created lenient runs as it did."""

import json
import pickle
import shutil
import sqlite3
import struct
from contextlib import closing
from itertools import count
from pathlib import Path
from random import Random

import pytest

from devtools.replication.programs import STABLE, VARYING, PickledRecords, PlainJson, SortedSnapshot
from devtools.replication.steps import data, read, restart, states, submit, watch_stops
from devtools.replication.world import DEFAULT, World
from libcpg import BadOperation
from libcpg.replication import CommandFailed, Diverged, State
from libcpg.replication.protocol.results import comparable, is_pickle
from libcpg.replication.protocol.transfer import Sizes

SAMPLE = Path(__file__).parents[2] / "data/replication-strict-5.tar.gz"


def service(program, directory=None, **options):
    processes = count()
    options = {"directory": directory, "sizes": Sizes(), "strict": DEFAULT, **options}
    world = World(3, machine=lambda: program(next(processes)), **options)
    assert world.run(5, world.ready)
    return world


def lenient_service(program, directory, **options):
    """A service that is not strict, like any that 1.3.0 created. Its replicas restart with the default settings."""
    world = service(program, directory, strict=False, **options)
    world.strict = DEFAULT
    return world


def write_everywhere(world):
    for node in world.nodes:
        assert isinstance(submit(world, node, b"job %f" % world.now), (bytes, CommandFailed))
    world.run(0.3)
    assert world.ready()
    assert data(world) == [world[1].state.data] * 3


def redeploy(world, end=World.stop, old=()):
    for node in (3, 2, 1):
        end(world, node)
        world.old = (world.old - {node}) | ({node} & set(old))
        world.start(node)
        write_everywhere(world)


def make_strict(world, node=2):
    assert read(world, node) == b""
    assert submit(world, node, world[node].core._strict_command()) == b""


def formats(world):
    found = []
    for node in world.nodes:
        with closing(sqlite3.connect(world.directory / f"group.{node}.db")) as database:
            found += database.execute("PRAGMA user_version").fetchone()
    return found


def check_other_results_stop_a_replica(world):
    stopped = watch_stops(world)
    world[3].state.result = lambda: b'{"balance": 398}'
    submit(world, 1, b"deposit")
    assert (states(world), stopped) == ([State.READY] * 2, {3: Diverged})


@pytest.mark.parametrize(
    "results",
    [
        [b'{"a": 1, "b": [true, null]}', b'{"b":[true,null],"a":1}', b'\n{\n "b": [true, null],\n "a": 1.0\n}\n'],
        [b'"b\\u00fcro"', '"büro"'.encode()],
        [b"1e-07", b"1e-7", b"0.0000001"],
        [b"100.0", b"100", b"1E2"],
        [pickle.dumps(None, 4), pickle.dumps(None, 5)],
    ],
)
def test_encodings_of_one_value_are_equal(results):
    assert len(set(map(comparable, results))) == 1


def test_different_values_differ():
    results = [b"[1, 2]", b"[2, 1]", b'["1", 2]', b"[true, 2]", b"[1.5, 2]", b"[1, 2", b"[1,2", b"{\xff", b"{\xfe", b"", b"01"]
    results += [b"1", b"[9007199254740993]", b"[9007199254740992]", b"[NaN]", b"[1e999]", b'"\\ud800"']
    assert len(set(map(comparable, results))) == len(results)


@pytest.mark.parametrize("depth", [101, 900, 1200, 200_000])
def test_deep_json_counts_by_its_bytes_in_every_python(depth):
    assert comparable(result := b"[ " * depth + b"]" * depth) == result


def test_wide_json_counts_by_its_value():
    assert comparable(json.dumps([{"b": [], "a": 1}] * 500).encode()) == json.dumps([{"a": 1, "b": []}] * 500).encode()


@pytest.mark.parametrize("protocol", [2, 3, 4, 5])
@pytest.mark.parametrize("value", [7, "text", {"a": [1.5]}, bytes(100_000)], ids=["number", "text", "mapping", "large"])
def test_pickles_are_recognised(value, protocol):
    assert is_pickle(pickle.dumps(value, protocol))


def test_packed_numbers_are_not_taken_for_pickles():
    random = Random(1)
    results = [struct.pack("<I", 776_864_896), struct.pack("<II", 4_850_304, 46 << 24), pickle.dumps(7) + b"."]
    results += [b"\x80\4" + random.randbytes(13) + b"." for _ in range(2000)]
    assert not any(map(is_pickle, results))


@pytest.mark.parametrize("durable", [True, False])
def test_replica_with_other_results_stops_by_default(tmp_path, durable):
    world = service(PlainJson, tmp_path if durable else None)
    redeploy(world)
    check_other_results_stop_a_replica(world)


def test_service_is_strict_after_a_total_loss(tmp_path):
    world = service(PlainJson, tmp_path)
    for node in world.nodes:
        world.kill(node)
    for file in tmp_path.glob("*.db*"):
        file.unlink()
    for node in world.nodes:
        world.start(node)
    assert world.run(5, lambda: states(world) == [State.LOST] * 3)
    world[1].core.force_recovery()
    assert world.run(5, world.ready)
    check_other_results_stop_a_replica(world)


def test_pickled_result_fails_at_once_with_the_remedy():
    world = service(PickledRecords)
    error = submit(world, 2, b"job")
    assert isinstance(error, CommandFailed)
    assert ("return JSON" in str(error), "rejected" in str(error)) == (True, False)
    assert isinstance(submit(service(PickledRecords, strict=False), 2, b"job"), bytes)


@pytest.mark.extensive
@pytest.mark.parametrize("program", [*STABLE, SortedSnapshot])
@pytest.mark.parametrize("end", [World.stop, World.kill, World.erase])
def test_healthy_program_survives_restarts_and_restores_without_a_warning(program, end, tmp_path, caplog):
    """Every restart also changes the version of Python."""
    world = service(program, tmp_path)
    write_everywhere(world)
    caplog.clear()
    redeploy(world, end)
    for process in world.processes.values():  # A compaction, after which the process continues without a restore.
        process.storage.write(process.core._final_record())
    write_everywhere(world)
    restart(world)
    write_everywhere(world)
    assert (caplog.messages, formats(world)) == ([], [5] * 3)


@pytest.mark.extensive
@pytest.mark.parametrize("program", STABLE + VARYING)
def test_lenient_service_runs_as_it_did_and_can_return(program, tmp_path, caplog):
    world = lenient_service(program, tmp_path, old=(1, 2, 3))
    write_everywhere(world)
    caplog.clear()
    redeploy(world)
    assert formats(world) == [4] * 3
    assert "pickle, whose" not in str(submit(world, 1, b"job"))
    redeploy(world, old=(1, 2, 3))
    assert program in VARYING or not caplog.messages


def test_make_strict_needs_every_replica(tmp_path):
    world = lenient_service(PlainJson, tmp_path)
    world.kill(3)
    with pytest.raises(BadOperation, match="all replicas must be running"):
        make_strict(world)


@pytest.mark.extensive
def test_make_strict_converts_a_lenient_service(tmp_path, caplog):
    world = lenient_service(SortedSnapshot, tmp_path)
    redeploy(world)
    with pytest.raises(BadOperation, match="differ"):
        make_strict(world)
    for node in (2, 3):
        world.erase(node)
        world.start(node)
        assert world.run(5, world.ready)
    caplog.clear()
    jobs = world[1].state.data
    make_strict(world)
    restart(world)
    assert (read(world, 3), world[3].state.data) == (b"", jobs)
    redeploy(world)
    assert (caplog.messages, formats(world)) == ([], [5] * 3)
    check_other_results_stop_a_replica(world)


def test_make_strict_refuses_a_service_that_returns_pickles(tmp_path):
    world = service(PickledRecords, tmp_path, strict=False)
    write_everywhere(world)
    with pytest.raises(BadOperation, match="pickle"):
        make_strict(world)
    assert isinstance(submit(world, 1, b"job"), bytes)


def test_sample_of_version_5_opens_whole_and_is_strict(tmp_path, caplog):
    """Node 1 was closed. The others were killed, and replay results whose keys were in another order."""
    shutil.unpack_archive(SAMPLE, tmp_path)
    world = service(SortedSnapshot, tmp_path, seed=2)
    assert (data(world), caplog.messages) == ([[b"job %d" % number for number in range(6)]] * 3, [])
    check_other_results_stop_a_replica(world)
