"""Locks, state directories and the ways in which ordinary programs use a replica, on a real daemon."""

import asyncio
import math
import pickle
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from functools import partial
from types import SimpleNamespace

import pytest
import uvloop

from corosynclab import DEADLINE, wait_until
from devtools.replication.steps import Journal
from libcpg import BadOperation, InvalidParameter, NotSupported, TimedOut
from libcpg.replication import (
    AsyncLock,
    AsyncReplica,
    AsyncReplicatedDictionary,
    CommandFailed,
    Entry,
    Lock,
    LockLost,
    NotApplied,
    OutcomeUnknown,
    Replica,
    ReplicatedDictionary,
    State,
)
from libcpg.replication.state import dictionary as dictionary_state
from libcpg.replication.state.commands import write_command

FORKING = """import os, libcpg
from libcpg.replication import Lock, ReplicatedDictionary
data = ReplicatedDictionary("forking", [1], create=True, state_directory=None)
changes, lock = data.watch(timeout=None), Lock(data, "job", grace=600)
lock.acquire()
if os.fork() == 0:
    try:
        changes.next_change()
    except libcpg.InheritedConnection:
        print(data.status.is_leader, lock.held, flush=True)
    os._exit(0)
os.wait()
print(data.status.is_leader, lock.held)
"""
AFTER_MAIN = """import sys, threading
from libcpg.replication import ReplicatedDictionary
data = ReplicatedDictionary("after main", [1], create=True, state_directory=None)
data.set("key", b"kept", None)
def work():
    threading.main_thread().join()
    print("returned", flush=True)
    sys.stdin.readline()
    print(data.get("key", timeout=float(sys.argv[1])), flush=True)
threading.Thread(target=work).start()
"""
KILLED = """import os, signal, sys
from libcpg.replication import ReplicatedDictionary
data = ReplicatedDictionary("killed", [1], create=True, state_directory=sys.argv[1])
data.set("first", b"", None)
if (child := os.fork()) == 0:
    sys.exit()
os.waitpid(child, 0)
data.set("second", b"", None)
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.fixture
def node(cluster):
    return cluster[1]


@pytest.fixture
def data(node, request):
    with node.connect(ReplicatedDictionary, request.node.name, [1], create=True, state_directory=None) as data:
        data.wait_ready(DEADLINE)
        yield data


def test_lock_excludes_and_warns_without_a_directory(data, caplog):
    first, second = Lock(data, "job", grace=DEADLINE), Lock(data, "job", grace=DEADLINE)
    with first as token:
        assert "no state_directory" in caplog.records[0].message
        assert (first.token, first.wait_lost(0), second.try_acquire(DEADLINE)) == (token, False, None)
        with pytest.raises(NotApplied):
            second.acquire(0.01)
        with pytest.raises(BadOperation):
            first.acquire()
    assert (first.held, second.acquire(DEADLINE) > token, data.items(timeout=DEADLINE)) == (False, True, {})


def test_threads_that_are_answered_together_share_the_next_batch(data, monkeypatch):
    def await_all(_):
        wait_until(lambda: len(data._inbox) == 4, "a write of each thread")
        batches.append(data._replica._core._submissions.number)

    def write_twice(key):
        for value in (b"first", b"second"):
            data.set(key, value, DEADLINE)

    batches, has_begun = [], threading.Event()
    pauses = iter([await_all])
    clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: next(pauses, int)(0))
    monkeypatch.setattr("libcpg.replication.replica.time", clock)
    data.submit_with_callback(write_command("gate", b""), lambda _: (has_begun.set(), await_all(0)))
    assert has_begun.wait(DEADLINE)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write_twice, "abcd"))
    assert [*batches, data._replica._core._submissions.number] == [batches[0] + step for step in range(3)]


def test_lock_holder_is_notified_on_close(data):
    lost = threading.Event()
    lock = Lock(data, "job", on_lost=lost.set)
    lock.acquire(DEADLINE)
    data.close()
    assert lost.wait(DEADLINE)
    assert lock.wait_lost(0)


def test_state_and_tokens_outlast_the_service(node, tmp_path):
    with node.connect(ReplicatedDictionary, "a/b", [1], create=True, state_directory=tmp_path) as data:
        assert data.replace("kept", 0, b"1", DEADLINE, lock=False)
        data.set("ephemeral", b"", DEADLINE, ephemeral=True, lock=False)
        assert data.entry("ephemeral", timeout=DEADLINE) == Entry(b"", 2, 1)
        token = Lock(data, "job").acquire(DEADLINE)
    with node.connect(ReplicatedDictionary, "a/b", [1], state_directory=tmp_path) as data:
        assert Lock(data, "job").acquire(DEADLINE) > token
        assert data.items(timeout=DEADLINE) == {"kept": b"1"}


def test_full_dictionary_refuses_only_new_keys(data, monkeypatch):
    monkeypatch.setattr(dictionary_state, "KEY_COUNT_LIMIT", 1)
    data.set("a", b"", DEADLINE)
    for add in (partial(data.set, "b"), partial(data.compare_and_set, "b", None), partial(data.replace, "b", 0)):
        with pytest.raises(CommandFailed, match="keys: delete some"):
            add(b"", DEADLINE)
    data.set("a", b"1", None)
    assert not data.compare_and_set("b", b"1", b"2", DEADLINE)
    assert data.delete("a", DEADLINE)
    assert data.replace("b", 0, b"", DEADLINE)


def test_free_lock_is_acquired_without_waiting(data):
    holder, other = Lock(data, "job"), Lock(data, "job")
    assert holder.acquire(0)
    for timeout in (0, 0.01):
        with pytest.raises(NotApplied):
            other.acquire(timeout)
    holder.release()
    assert other.acquire(0)


def test_guarded_writes_need_their_lock(node, data):
    lock = Lock(data, "job")
    writes = (
        lambda: data.set("key", b"a", DEADLINE, lock=token, ephemeral=True),
        lambda: data.compare_and_set("key", b"a", b"b", DEADLINE, lock=token),
        lambda: data.replace("key", 2, b"c", DEADLINE, lock=token),
        lambda: data.delete("key", DEADLINE, lock=token),
    )
    with lock as token:
        assert [write() for write in writes] == [None, True, True, True]
        with (
            node.connect(ReplicatedDictionary, "another", [1], create=True, state_directory=None) as another,
            pytest.raises(LockLost),
        ):
            another.set("key", b"", lock=token)
    for write in writes:
        with pytest.raises(LockLost):
            write()
    assert data.items(timeout=DEADLINE) == {}


def test_thread_inside_a_block_must_pass_the_token(data):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()  # Its thread starts outside the block.
        with (lock := Lock(data, "job")) as token:
            data.set("block", b"", DEADLINE)
            with pytest.raises(BadOperation, match=r"lock=token.*lock=False"):
                pool.submit(data.set, "refused", b"", DEADLINE).result()
            with pytest.raises(TypeError, match="pass lock=token"):
                data.set("refused", b"", DEADLINE, lock=lock)
            pool.submit(data.set, "thread", b"", DEADLINE, lock=token).result()
    assert list(data.items(timeout=DEADLINE)) == ["block", "thread"]


def test_state_machine_and_callbacks_see_no_context_of_a_caller(node, request):
    variable, seen = ContextVar("variable", default=None), set()

    def note(call):
        return lambda *_: seen.add((call, variable.get())) or b""

    variable.set("caller")
    machine = SimpleNamespace(apply=note("apply"), snapshot=note("snapshot"), restore=note("restore"))
    with node.connect(
        Replica, request.node.name, machine, [1], create=True, state_directory=None, on_change=note("on_change")
    ) as replica:
        replica.wait_ready(DEADLINE)
        replica.submit_with_callback(b"first", note("done"), DEADLINE)
        replica.submit(b"second", DEADLINE)
    assert seen >= {("apply", None), ("done", None), ("on_change", None)}
    assert {value for _, value in seen} == {None}


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_asyncio_lock_and_imminent_timeouts(node, request, run):
    async def program():
        errors = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        async with AsyncReplicatedDictionary(
            request.node.name, [1], create=True, state_directory=None, instance=node.instance
        ) as data:
            first, cancelled, last = (AsyncLock(data, "job", grace=DEADLINE) for _ in range(3))
            async with first as token:
                waiters = [asyncio.create_task(each.acquire(DEADLINE)) for each in (cancelled, last)]
                await data.wait_ready(DEADLINE)
                waiters[0].cancel()
            assert await waiters[1] > token
            for _ in range(20):
                await asyncio.gather(data.set("key", b"", 0.0004, lock=False), return_exceptions=True)
        assert await last.wait_lost(DEADLINE)
        return errors

    assert run(program()) == []


def test_reentrant_query_raises(data):
    changes = data.watch(timeout=DEADLINE)
    for call in (
        lambda: data.set("key", b"", None, lock=False),
        lambda: data.submit_nowait(write_command("key", b""), None).result(),
        lambda: Lock(data, "job").acquire(),
        lambda: list(changes),
    ):
        with pytest.raises(BadOperation):
            data.read(lambda _, call=call: call(), timeout=DEADLINE)
    assert data.read(lambda _: data.get("absent", local=True), timeout=DEADLINE) is None


@pytest.mark.extensive
def test_timeouts_hold_while_the_replica_is_blocked(data):
    entered, leave = threading.Event(), threading.Event()
    data.read(lambda state: setattr(state, "observers", (lambda _: (entered.set(), leave.wait(DEADLINE)),)), timeout=DEADLINE)
    blocking = data.submit_nowait(write_command("blocking", b""), None)
    assert entered.wait(DEADLINE)
    try:
        for call in (lambda: data.set("late", b"", 0), lambda: data.get("key", local=True, timeout=0)):
            with pytest.raises(TimedOut) as raised:
                call()
            assert not isinstance(raised.value, OutcomeUnknown)
    finally:
        leave.set()
    blocking.result(DEADLINE)
    assert data.items(timeout=DEADLINE) == {"blocking": b""}


@pytest.mark.extensive
def test_forked_child_cannot_use_replica(node):
    assert node.run(sys.executable, "-c", FORKING).stdout == "False False\nTrue True\n"


@pytest.mark.extensive
def test_replica_reconnects_after_main_thread_exits(local_cluster):
    node = local_cluster(1)[1]
    program = node.popen(sys.executable, "-c", AFTER_MAIN, DEADLINE, stderr=subprocess.DEVNULL)
    assert program.stdout.readline() == "returned\n"
    node.stop()
    node.start()
    print(file=program.stdin, flush=True)
    assert program.stdout.readline() == "b'kept'\n"


def test_threads_cannot_share_a_lock_request(data, monkeypatch):
    lock, refusals = Lock(data, "job", grace=DEADLINE), []

    def intrude():
        with pytest.raises(BadOperation) as refusal:
            lock.acquire(DEADLINE)
        refusals.append(refusal)

    def interrupt():
        monkeypatch.undo()
        other = threading.Thread(target=intrude)
        other.start()
        other.join()

    monkeypatch.setattr(data._replica, "_warn_without_directory", interrupt)
    assert lock.acquire(DEADLINE)
    assert refusals


@pytest.mark.extensive
def test_confirmed_writes_outlast_a_fork_and_a_kill(node, tmp_path):
    assert node.popen(sys.executable, "-c", KILLED, tmp_path).wait(DEADLINE) < 0
    with node.connect(ReplicatedDictionary, "killed", [1], state_directory=tmp_path) as data:
        assert data.items(timeout=DEADLINE) == {"first": b"", "second": b""}


def test_only_dictionaries_are_strict_by_default(node):
    for kind, arguments, options, expected in [
        (Replica, (Journal(),), {}, False),
        (Replica, (Journal(),), {"strict_results": True}, True),
        (ReplicatedDictionary, (), {}, True),
    ]:
        with node.connect(kind, "strict", *arguments, [1], state_directory=None, **options) as replica:
            assert replica._replica._core._divergence._strict is expected
    assert AsyncReplicatedDictionary("strict", [1], state_directory=None)._make_core((1, 1))._divergence._strict


def test_empty_state_directory_is_refused(node):
    with pytest.raises(InvalidParameter, match="state_directory"):
        node.connect(ReplicatedDictionary, "empty", [1], state_directory="")


@pytest.mark.parametrize("saves", [True, False], ids=["saved", "snapshot fails"])
def test_close_leaves_nothing_to_replay_or_logs_an_error(node, request, tmp_path, caplog, saves):
    first, changed = Journal(), Journal()
    changed.apply = lambda command: b"another result"
    with node.connect(Replica, request.node.name, first, [1], create=True, state_directory=tmp_path) as replica:
        replica.submit(b"kept", DEADLINE)
        if not saves:
            first.snapshot = lambda: 1 / 0
    assert ("the next start will replay the log" in caplog.text) != saves
    with node.connect(Replica, request.node.name, changed, [1], state_directory=tmp_path) as replica:
        if saves:
            assert replica.read(lambda machine: machine.data, timeout=DEADLINE) == [b"kept"]
        else:
            wait_until(lambda: replica.status.state is State.DIVERGED, "the refusal")
            with pytest.raises(NotApplied, match="differ"):
                replica.read(lambda machine: machine.data, local=True, timeout=0.01)


@pytest.mark.extensive
def test_backup_works_repeatedly_and_during_writes(node, tmp_path):
    folder = tmp_path / "state"
    with node.connect(ReplicatedDictionary, "backup", [1], create=True, state_directory=folder) as data:
        for value in (b"first night", b"kept"):
            data.set("before", value, DEADLINE, lock=False)
            with ThreadPoolExecutor() as pool:
                backup = pool.submit(data.backup, tmp_path / "copy", DEADLINE)
                wait_until(lambda: data.set("during", b"", DEADLINE, lock=False) or backup.done(), "the backup")  # noqa: B023
                backup.result()
        with pytest.raises(InvalidParameter, match="outside the state directory"):
            data.backup(folder / "backup.1.db", DEADLINE)
        with pytest.raises(IsADirectoryError):
            data.backup(folder, DEADLINE)
        data.set("before", b"changed", DEADLINE, lock=False)
        token = Lock(data, "job").acquire(DEADLINE)
    shutil.rmtree(folder)
    assert [(each.name, each.stat().st_mode & 0o777) for each in tmp_path.iterdir()] == [("copy", 0o600)]
    folder.mkdir()
    shutil.copy(tmp_path / "copy", folder / "backup.1.db")
    with node.connect(ReplicatedDictionary, "backup", [1], create=True, state_directory=folder) as data:
        wait_until(lambda: data.status.state is State.LOST, "the state LOST")
        data.force_recovery()
        wait_until(lambda: data.status.state is State.READY, "the recovery")
        assert (data.get("before", timeout=DEADLINE), Lock(data, "job").acquire(DEADLINE) > token) == (b"kept", True)


def test_service_in_memory_can_be_made_strict_and_backed_up_with_asyncio(node, tmp_path):
    async def main():
        options = {"create": True, "state_directory": None, "strict_results": False, "instance": node.instance}
        async with AsyncReplica("converted", Journal(), [1], **options) as replica:
            await replica.submit(b"kept", DEADLINE)
            await replica.make_strict(DEADLINE)
            await replica.backup(tmp_path / "converted.1.db", DEADLINE)

    asyncio.run(main())
    machine = Journal()
    with node.connect(Replica, "converted", machine, [1], state_directory=tmp_path) as replica:
        wait_until(lambda: replica.status.state is State.LOST, "the state LOST")
        replica.force_recovery()
        wait_until(lambda: replica.status.state is State.READY, "the recovery")
        replica.make_strict(DEADLINE)
        assert machine.data == [b"kept"]
        machine.apply = pickle.dumps
        with pytest.raises(CommandFailed, match="pickle"):
            replica.submit(b"next", DEADLINE)


@pytest.mark.parametrize("kind", [ReplicatedDictionary, AsyncReplicatedDictionary, Replica, AsyncReplica])
@pytest.mark.parametrize("create", [True, False])
def test_every_replica_needs_a_choice_of_where_to_keep_the_state(kind, create):
    machine = [Journal()] if kind in (Replica, AsyncReplica) else []
    with pytest.raises(InvalidParameter, match=r"state_directory: pass a path .* or None"):
        kind("forgetful", *machine, [1], create=create, instance="absent")


def test_eventlet_is_refused_clearly(node, tmp_path, monkeypatch):
    patched = set()
    monkeypatch.setitem(sys.modules, "eventlet.patcher", SimpleNamespace(is_monkey_patched=patched.__contains__))
    ReplicatedDictionary("green", [1], state_directory=None, instance=node.instance).close()
    patched.add("thread")
    with pytest.raises(NotSupported, match="eventlet"):
        ReplicatedDictionary("green", [1], create=True, state_directory=tmp_path, instance=node.instance)


@pytest.mark.parametrize("timeout", [math.inf, 1e18])
def test_blocking_calls_accept_an_endless_timeout(cluster, timeout):
    """Each check that a call may wait shows that it is about to, and lets it end."""
    with cluster[1].connect(ReplicatedDictionary, "endless", [1], create=True, state_directory=None) as shared:
        shared.set("key", b"", timeout, ephemeral=True, lock=False)
        assert Lock(shared, "job").acquire(timeout)
        watch = shared.watch(timeout=timeout)
        watch._check_may_wait = lambda: shared.set("other", b"", timeout, lock=False)
        assert watch.next_change(timeout).key == watch.next_changes(timeout)[0].key == "other"
        for wait in ("result", "exception"):
            getattr(shared.submit_nowait(write_command("other", b""), timeout), wait)(timeout)
        shared._check_may_wait = shared.close
        assert shared.wait_keys_lost(timeout=timeout) == {"key"}


def test_watch_has_the_revision_of_its_initial_items(cluster):
    with cluster[1].connect(ReplicatedDictionary, "revision", [1], create=True, state_directory=None) as shared:
        shared.update({"watched/1": b"", "other": b""}, DEADLINE)
        watch = shared.watch("watched/", timeout=DEADLINE)
        shared.set("watched/2", b"", DEADLINE)
        assert shared.entry("other").revision == watch.initial_revision == watch.next_change(DEADLINE).revision - 1
