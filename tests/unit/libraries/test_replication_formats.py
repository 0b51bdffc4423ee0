"""State directories of every stored format open whole. The samples were written by the releases that introduced them."""

import pickle
import shutil
import sqlite3
import struct
import subprocess
import sys
from contextlib import closing
from hashlib import sha256
from pathlib import Path

import pytest

from devtools.replication.steps import Journal, ask, data, formed, read, restart, states, watch_stops
from devtools.replication.world import World
from libcpg import BadOperation, NotSupported
from libcpg.replication import Change, Diverged, Entry, Holder, State
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.upkeep.managed_state import ManagedState

DATA = Path(__file__).parents[2] / "data"
HISTORY = 9938090198917870156
TOKENS = {1: (1 << 40) + 1, 2: (1 << 40) + 1, 3: 1_843_200_000_029_480_962, 4: 1_800_000_000_028_792}
ENTRIES = {
    "own": Entry(b"\0\xff", 1, 2),
    **{f"key {number}": Entry(bytes([number]) * 20, number + 2, None) for number in range(8)},
    "büro": Entry(b"new", 10, None),
}
"""With the following locks, the contents of ``replication-locks-VERSION``. From version 2 on, a log follows each snapshot."""
LOCKS = [("job", 2), ("job", 3), ("late", 1)]


def unpack(version, directory):
    shutil.unpack_archive(DATA / f"replication-locks-{version}.tar.gz", directory)
    for node in (1, 2, 3) if version == 1 else ():
        seal(directory, f"group.{node}")


def seal(directory, stem):
    """Tie a ledger of version 1 to its snapshot's new change time, as a clean close did. Otherwise it counts as a copy."""
    ledger, snapshot = directory / f"{stem}.epoch", directory / f"{stem}.snapshot"
    identity = repr((stem, [1, 2, 3])).encode()
    body = (
        ledger.read_bytes()[40:48]
        + sha256(b"%d%b%b" % (snapshot.stat().st_ctime_ns, snapshot.read_bytes()[:40], identity)).digest()
    )
    frame = struct.pack("<4sI32s", b"RSME", 1, sha256(b"\1\0\0\0" + body).digest()) + body
    ledger.write_bytes(frame.ljust(4096, b"\0") * 2)


@pytest.mark.parametrize("version", TOKENS)
def test_keys_and_locks_open_whole_and_the_service_resumes(tmp_path, version):
    unpack(version, tmp_path)
    world = World(3, machine=ManagedState, directory=tmp_path)
    for process in world.processes.values():
        process.core._log.apply_up_to(process.core._log.last)  # Version 2 records a commit only with the next entry.
        token, requests = process.state.locks.as_json()
        assert {key: process.state.entry(key) for key in process.state.data} == ENTRIES
        assert (token, [(name, node) for name, node, *_ in requests]) == (TOKENS[version], LOCKS)
        assert process.state.locks.holder("job") == Holder(2, None)
    assert read(world, 2) == b""
    request = ask(world, 1, "job")
    assert world.run(5, lambda: request.token > TOKENS[version])
    assert (world[1].core.status.history, world[1].state.data.keys()) == (HISTORY, ENTRIES.keys() - {"own"})


@pytest.mark.extensive
def test_wrong_list_of_replicas_does_not_spoil_the_import_of_version_1(tmp_path):
    unpack(1, tmp_path)
    world = World(4, machine=ManagedState, directory=tmp_path, create=False)
    world.kill(4)
    assert State.READY not in states(world)
    for _ in range(2):
        restart(world, replicas=(1, 2, 3))
        assert (read(world, 2), world[2].state.entry("büro"), world[2].core.status.history) == (b"", ENTRIES["büro"], HISTORY)


@pytest.mark.extensive
@pytest.mark.parametrize("writes", [1, 3, 5], ids=["longer", "as long", "shorter"])
def test_stray_log_of_version_3_is_never_ready(tmp_path, writes):
    """Only node 1 has three confirmed keys. The others were rolled back, and have confirmed ``writes`` others."""
    shutil.unpack_archive(DATA / "replication-stray-log-3.tar.gz", tmp_path)
    world = World(3, directory=tmp_path / str(writes), sizes=Sizes(), create=False, strict=False)
    stopped, core = watch_stops(world), world[1].core
    assert not world.run(0.5, lambda: core.status.state is State.READY)
    assert (stopped, world.ready(2, 3)) == ({1: Diverged}, True)


@pytest.mark.extensive
@pytest.mark.parametrize(
    ("release", "token"),
    [("1.0.0rc6", 1 << 40), ("1.0.0rc9", 1_843_200_000_017_814_529), ("1.0.0", 1_800_000_000_017_398)],
    ids=["version 2", "version 3", "version 4"],
)
def test_directories_of_earlier_releases_resume_whole(tmp_path, release, token):
    """Node 1 was closed, and the others were killed. Those have a snapshot and later entries."""
    shutil.unpack_archive(DATA / f"replication-directories-{release}.tar.gz", tmp_path)
    world = World(3, seed=2, machine=ManagedState, directory=tmp_path)
    assert all(world[node].core.has_state for node in world.nodes)
    expected = {f"key {number}": Entry(bytes([number]) * 50, number + 1, None) for number in range(20)}
    for _ in range(2):
        for node in world.nodes:
            assert read(world, node) == b""
            assert {key: world[node].state.entry(key) for key in world[node].state.data} == expected
        assert world[1].state.locks.token == token
        assert token < (token := ask(world, 1, str(token)).token)
        restart(world)


@pytest.mark.extensive
def test_copied_directories_of_version_1_are_imported_whole(tmp_path):
    """The files are from a56503e3. Version 1 regards a copy as possibly stale."""
    shutil.copytree(DATA / "replication-1.0.0rc1", tmp_path, dirs_exist_ok=True)
    world = World(3, seed=2, machine=ManagedState, directory=tmp_path)  # Seed 1 would repeat the owners' ids.
    state = world[2].state
    assert {key: state.entry(key) for key in state.data} == {"büro": Entry(b"new", 3, None), "own": Entry(b"\0\xff", 2, 2)}
    assert (state.locks.token, [list(names.values()) for names in state.locks.requests.values()]) == (1 << 40, [["job"], ["job"]])
    assert states(world) == [State.LOST] * 3
    world[1].core.force_recovery()
    world.run(2)
    assert ask(world, 1, "job").token > 1 << 40
    assert data(world) == [{"büro": b"new"}] * 3


PICKLED = [Entry(b"value", 7, None), Change("key", b"new", b"old", 8), Holder(1, 1 << 50)]


class Pickles(Journal):
    def apply(self, command):
        return super().apply(command if command == b"bad" else pickle.loads(command))

    def snapshot(self):
        return pickle.dumps(self.data)

    def restore(self, snapshot):
        self.data = pickle.loads(snapshot)


@pytest.mark.parametrize("source", ["killed", "backup"])
@pytest.mark.parametrize("release", ["2.0.0", "3.0.0"])
def test_pickles_of_earlier_releases_load(tmp_path, release, source):
    """The killed replica has PICKLED in its snapshot, and again in its log, beside a command that has failed."""
    shutil.unpack_archive(DATA / f"replication-pickles-{release}.tar.gz", tmp_path)
    world = World(1, machine=Pickles, directory=tmp_path / source, create=False)
    if source == "backup":
        assert states(world) == [State.LOST]
        world[1].core.force_recovery()
    assert read(world, 1) == b""
    assert [(type(each), each) for each in world[1].state.data] == [(type(each), each) for each in PICKLED * 2]


@pytest.mark.extensive
def test_pickle_of_2_0_0_loads_before_the_library_is_imported(tmp_path):
    shutil.unpack_archive(DATA / "replication-pickles-2.0.0.tar.gz", tmp_path)
    program = "import pickle, sys; print(pickle.load(sys.stdin.buffer))"
    output = subprocess.check_output([sys.executable, "-c", program], input=(tmp_path / "pickle").read_bytes(), timeout=60)
    assert output.decode().strip() == repr(PICKLED)


def test_lists_of_failures_and_the_mark_of_a_backup_open(tmp_path):
    """Node 1 has a restored backup, and has voted since. Node 2 was killed, and one command of its last batch has failed."""
    shutil.unpack_archive(DATA / "replication-marks-5.tar.gz", tmp_path)

    class OtherResults(Journal):
        def apply(self, command):
            return b"now " + super().apply(command)

    world = World(3, seed=2, machine=OtherResults, directory=tmp_path, create=False)
    assert (states(world)[1], data(world)) == (State.DIVERGED, [[b"saved"], [b"saved", b"first", b"last"], []])
    assert world[2].storage.has_small_tokens
    with pytest.raises(BadOperation, match="node 1 has a backup"):
        world[2].core.force_recovery()


def test_later_format_is_refused(tmp_path):
    world = formed(directory=tmp_path)
    world.kill(1)
    with closing(sqlite3.connect(world.directory / "group.1.db")) as database:
        database.execute("PRAGMA user_version = 6")
    with pytest.raises(NotSupported, match="format version 6"):
        world.start(1)


def test_first_files_of_version_1_open(tmp_path):
    shutil.copytree(DATA / "replication-1", tmp_path, dirs_exist_ok=True)
    world = World(1, machine=Journal, directory=tmp_path)
    assert states(world) == [State.LOST]
    world[1].core.force_recovery()
    assert (states(world), data(world), world[1].core.status.epoch) == ([State.READY], [[b"kept"]], 2)
