"""The blocking and asyncio front ends of libcpg.replication, on real daemons."""

import asyncio
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from corosynclab import DEADLINE, Lab, wait_until
from devtools.replication.steps import Journal, raising
from libcpg import BadHandle, BadOperation, Cpg, Exist, InheritedConnection, InvalidParameter, LibraryError
from libcpg.replication import AsyncReplicatedDictionary, Change, NotApplied, OutcomeUnknown, Replica, ReplicatedDictionary, State
from libcpg.replication.state.commands import write_command
from libcpg.replication.state.dictionary import DictionaryState

NODES = [1, 2]


@pytest.fixture
def start(cluster, request):
    with ExitStack() as stack:

        def start(node, *arguments, kind=ReplicatedDictionary, **options):
            options.setdefault("state_directory", None)
            return stack.enter_context(cluster[node].connect(kind, request.node.name, *arguments, **options))

        yield start


@pytest.mark.extensive
def test_restarted_replica_recovers_large_state(start):
    first, second = start(1, NODES, create=True, state_directory=None), start(2, NODES)
    items = {f"key {number}": os.urandom(300_000) for number in range(8)}
    for future in [second.submit_nowait(write_command(*item), DEADLINE) for item in items.items()]:
        future.result()
    first.wait_ready(DEADLINE)  # A follower knows that a command is confirmed before the leader does.
    epoch = second.status.epoch
    second.close()
    wait_until(lambda: first.status.state is State.NO_MAJORITY, "the loss of the majority")
    with pytest.raises(NotApplied, match="no majority"):
        first.set("key 0", b"", timeout=0.01)
    assert first.items(local=True) == items
    restarted = start(2, NODES)
    assert restarted.items(timeout=DEADLINE) == items
    assert restarted.status.epoch > epoch


@pytest.mark.extensive
def test_example_in_the_manual_ends_on_all_three_nodes(tmp_path):
    page = (Path(__file__).parents[2] / "docs/howto/replication.md").read_text()
    example = page.partition("```python\n")[2].partition("```")[0]

    def run(node):
        return node.run(sys.executable, "-c", example.replace("/var/lib/jobs", str(tmp_path / str(node.number))))

    with Lab(3) as lab, ThreadPoolExecutor(3) as pool:
        lab.start()
        for blocks in ([0, 0, 3], [0, 0, 0]):
            results = list(pool.map(run, lab))
            assert [each.returncode for each in results] == [0] * 3
            assert sorted(each.stdout.count("copying block") for each in results) == blocks
            assert not [each.stderr for each in results if "lost the lock" in each.stderr]


def test_threads_increment_without_losing_updates(start):
    replicas = start(1, NODES, create=True, state_directory=None), start(2, NODES)
    changes = replicas[0].watch("counter", timeout=DEADLINE)

    def increment(replica):
        for _ in range(3):
            for _ in range(100):
                before = replica.get("counter", timeout=DEADLINE)
                if replica.compare_and_set("counter", before, (before or b"") + b"+", DEADLINE):
                    break

    threads = [threading.Thread(target=increment, args=(replica,)) for replica in replicas * 2]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert [replicas[0].delete("counter", DEADLINE) for _ in range(2)] == [True, False]
    replicas[0].close()
    assert [change.value for change in changes] == [*(b"+" * count for count in range(1, 13)), None]


def test_asyncio_replica_works_with_a_blocking_one(cluster, start, request):
    other = start(1, NODES, create=True, state_directory=None)

    async def program():
        async with AsyncReplicatedDictionary(
            request.node.name, NODES, state_directory=None, instance=cluster[2].instance
        ) as replica:
            changes = await replica.watch(timeout=DEADLINE)
            replica.submit(write_command("cancelled", b"")).cancel()
            await replica.set("key", b"1", DEADLINE)
            assert await replica.compare_and_set("key", b"1", b"2", DEADLINE)
            assert await asyncio.to_thread(other.items, timeout=DEADLINE) == await replica.items(local=True) == {"key": b"2"}
            assert await replica.delete("key", DEADLINE)
            assert await replica.get("key", timeout=DEADLINE) is None
            pending = replica.submit(write_command("too late", b""))
        with pytest.raises(NotApplied, match="closed"):
            await pending
        return [change async for change in changes]

    assert asyncio.run(program()) == [Change("key", b"1", None, 1), Change("key", b"2", b"1", 2), Change("key", None, b"2", 3)]


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_misuse_gets_clear_errors(start):
    with pytest.raises(InvalidParameter, match="this is node 1"):
        start(1, [2])
    with pytest.raises(LibraryError):
        ReplicatedDictionary("group", [1], state_directory=None, instance="no such daemon")
    replica = start(1, [1], create=True, state_directory=None)
    with pytest.raises(Exist, match="on this node"):
        start(1, [1], create=True, state_directory=None)
    errors = []

    def observer(change):
        with pytest.raises(BadOperation, match="callback") as raised:
            replica.get("k")
        errors.append(raised.value)

    replica.read(lambda state: setattr(state, "observers", (observer,)))
    replica.set("k", b"v", DEADLINE)
    assert len(errors) == 1
    if (pid := os.fork()) == 0:
        try:
            replica.close()
            replica.get("k", local=True)
        except InheritedConnection:
            os._exit(0)
        finally:
            os._exit(1)
    assert os.waitpid(pid, 0)[1] == 0
    assert replica.get("k", timeout=DEADLINE) == b"v"


def test_replica_stops_when_its_state_may_be_damaged(cluster, start, request):
    class Interruption(BaseException):
        pass

    class Failing(DictionaryState):
        def apply(self, command):
            raise Interruption

    changes = []
    replica = start(1, Failing(), [1], kind=Replica, create=True, state_directory=None, on_change=changes.append)
    with pytest.raises(OutcomeUnknown, match="Interruption"):
        replica.submit(b"x", DEADLINE)
    with cluster[1].connect(Cpg) as cpg:
        wait_until(lambda: not cpg.membership(request.node.name), "the replica to leave its group")
    assert changes[-1].state is State.CLOSED
    with pytest.raises(BadHandle, match="Interruption"):
        replica.read(len, local=True)


@pytest.mark.extensive
def test_replica_survives_daemon_restart(expendable, start):
    first, second = start(1, NODES, create=True, state_directory=None), start(2, NODES)
    second.set("before", b"", DEADLINE)
    expendable[2].kill()
    wait_until(lambda: second.status.state is State.DISCONNECTED, "the replica to notice")
    pending = second.submit_nowait(write_command("during", b""), None)
    expendable.start(2)
    pending.result(DEADLINE)
    assert first.items(timeout=DEADLINE) == {"before": b"", "during": b""}


@pytest.mark.extensive
def test_start_raises_the_exception_of_a_replay_only_while_no_other_replica_has_the_state(start, tmp_path):
    def start_on(node, machine, **options):
        return start(node, machine, NODES, kind=Replica, create=True, state_directory=tmp_path, **options)

    unsaved, stricter = Journal(), Journal()
    first, second = start_on(1, Journal()), start_on(2, unsaved)
    second.submit(b"kept", DEADLINE)
    first.wait_ready(DEADLINE)
    unsaved.snapshot = lambda: None  # Closing then keeps the log, as a crash does.
    second.close()
    first.close()
    stricter.apply = raising(ImportError())
    with pytest.raises(ImportError):
        start_on(2, stricter, failure_timeout=0.1)
    start_on(1, Journal())
    assert start_on(2, stricter, failure_timeout=DEADLINE).read(lambda machine: machine.data, timeout=DEADLINE) == [b"kept"]
