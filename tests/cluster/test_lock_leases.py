"""Locks of real processes through a reload, a crash of the cmap engine, and a rolling upgrade from the library of 3.0.0."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from corosynclab import DEADLINE, wait_until
from devtools.replication.previous import ARCHIVE
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, Holder, Lock, LockLost, ReplicatedDictionary
from tests.support.leases import outlast_a_bystander_after_a_reload

pytestmark = pytest.mark.extensive
REPLICA = """import sys, time, libcpg
libcpg.__path__[:0] = sys.argv[2:]
from libcpg.replication import Lock, ReplicatedDictionary
with ReplicatedDictionary("upgrade", [1, 2, 3], create=True, state_directory=sys.argv[1]) as jobs:
    losses = []
    lock = Lock(jobs, "job", on_lost=lambda: losses.append(time.monotonic()))
    for line in sys.stdin:
        print(eval(line), flush=True)
"""


def test_lease_follows_a_reload(local_cluster):
    outlast_a_bystander_after_a_reload(local_cluster(3, totem={"token": 1000}))


def test_block_guards_its_writes_through_a_restart_of_the_daemon(local_cluster, caplog):
    node = local_cluster(1)[1]
    with node.connect(ReplicatedDictionary, "a", [1], create=True, state_directory=None) as jobs:
        with (lock := Lock(jobs, "job")) as token:
            assert Lock(jobs, "job").holder(timeout=DEADLINE) == Holder(1, token)
            node.stop()
            node.start()
            with pytest.raises(LockLost):
                jobs.set("refused", b"", DEADLINE)
            jobs.set("opted out", b"", DEADLINE, lock=False)
        jobs.set("after", b"", DEADLINE, lock=False)
        assert (list(jobs.items(timeout=DEADLINE)), lock.holder(timeout=DEADLINE)) == (["after", "opted out"], None)
    assert "lost the lock 'job', because this replica's state is DISCONNECTED" in caplog.text


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_blocked_event_loop_knows_that_its_daemon_is_gone(local_cluster, ending):
    async def holder():
        async with AsyncReplicatedDictionary("a", [1], create=True, state_directory=None, instance=node.instance) as jobs:
            lost = asyncio.Event()
            async with (lock := AsyncLock(jobs, "job", grace=600, on_lost=lost.set)) as token:
                getattr(node, ending)()
                wait_until(lambda: not lock.held, "the loss")  # This blocks the loop.
                assert (lock.token, await lock.wait_lost(0), lost.is_set()) == (None, True, False)
                for options in ({}, {"lock": token}):
                    with pytest.raises(LockLost):
                        await jobs.set("key", b"", DEADLINE, **options)
            await asyncio.wait_for(lost.wait(), DEADLINE)  # The release has not hidden the loss.

    node = local_cluster(1)[1]
    asyncio.run(holder())


def test_blocked_event_loop_knows_that_its_node_has_left_the_ring(local_cluster):
    """After a quarantine, the others release the lock without waiting for its lease."""

    async def holder():
        async with AsyncReplicatedDictionary("a", [1, 2], create=True, state_directory=None, instance=lab[1].instance) as jobs:
            async with (lock := AsyncLock(jobs, "job", grace=600)):
                with lab.cut(1):
                    wait_until(lambda: not lock.held, "the loss")  # This blocks the loop.
            assert await jobs.items(timeout=DEADLINE) == {}

    lab = local_cluster(2, totem={"token": 1000})
    with lab[2].connect(ReplicatedDictionary, "a", [1, 2], state_directory=None):
        asyncio.run(holder())


def test_holder_knows_that_its_daemon_is_gone_while_the_replica_is_blocked(local_cluster):
    node, lost = local_cluster(1)[1], threading.Event()
    with node.connect(ReplicatedDictionary, "a", [1], create=True, state_directory=None) as jobs:

        def query(_):
            node.stop()
            assert (lock.held, lock.token, lock.wait_lost(0), lost.is_set()) == (False, None, True, False)
            lock.release()

        lock = Lock(jobs, "job", grace=600, on_lost=lost.set)
        lock.acquire(DEADLINE)
        jobs.read(query, timeout=DEADLINE)
        assert lost.wait(DEADLINE)


def test_crash_of_the_cmap_engine_costs_no_lock(local_cluster, monkeypatch):
    monkeypatch.setattr("libcpg.replication.daemon_monitor.POLL_SECONDS", 1000)  # Not during the few milliseconds of a poll.
    lab = local_cluster(3)
    with ExitStack() as stack:
        first, second, _ = (
            stack.enter_context(node.connect(ReplicatedDictionary, "a", [1, 2, 3], create=True, state_directory=None))
            for node in lab
        )
        token, engine = Lock(first, "job").acquire(DEADLINE), lab[1].pid_of("cmap")
        os.kill(engine, signal.SIGKILL)
        wait_until(lambda: lab[1].pid_of("cmap") != engine, "a new engine")
        first.set("key", b"", DEADLINE, lock=token)
        assert Lock(second, "job").holder(timeout=DEADLINE) == Holder(1, token)


@pytest.mark.timeout(300)  # Each of the five cuts waits for a whole lease.
def test_rolling_upgrade_and_rollback_under_a_held_lock_with_a_cut_at_each_step(local_cluster, tmp_path):
    lab, programs = local_cluster(3, totem={"token": 1000}), {}
    shutil.unpack_archive(ARCHIVE, tmp_path / "old/replication")

    def ask(node, expression):
        print(expression, file=programs[node].stdin, flush=True)
        return programs[node].stdout.readline().strip()

    def start(node, *, old):
        if node in programs:
            programs[node].communicate(timeout=DEADLINE)
            assert programs[node].returncode == 0
        arguments = tmp_path / "state", *[tmp_path / "old"] * old
        programs[node] = lab[node].popen(sys.executable, "-c", REPLICA, *arguments, stderr=subprocess.PIPE)
        assert ("old" in Path(ask(node, "libcpg.replication.__file__")).parts) == old

    for node in (1, 2, 3):
        start(node, old=True)
    holder, tokens = 3, [int(ask(3, f"lock.acquire({DEADLINE})"))]
    # The cuts move the lock from old to new, new to old, old to new, new to new, and new to old.
    for node, old, successor in [(1, False, 1), (2, False, 3), (1, False, 2), (3, False, 3), (1, True, 1)]:
        start(node, old=old)
        assert (ask(node, f"lock.try_acquire({DEADLINE})"), ask(holder, "lock.held")) == ("None", "True")
        assert ask(holder, f"jobs.set('token', b'{tokens[-1]}', {DEADLINE}, lock={tokens[-1]})") == "None"
        with lab.cut(holder):
            token, granted_at = ask(successor, f"lock.acquire({DEADLINE}), time.monotonic()").strip("()").split(",")
            assert float(ask(holder, "losses.pop()")) < float(granted_at)
            assert ask(successor, f"jobs.get('token', timeout={DEADLINE})") == f"b'{tokens[-1]}'"
        lab.wait_ring({1, 2, 3})
        assert ask(holder, f"jobs.wait_ready({DEADLINE})") == "None"
        holder, tokens = successor, [*tokens, int(token)]
    assert sorted(set(tokens)) == tokens
