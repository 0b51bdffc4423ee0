"""Inside ``async with lock:``, writes to the lock's dictionary need the lock. Anybody can ask who holds it."""

import asyncio

import pytest

from libcpg import InvalidParameter
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, Holder, LockLost
from libcpg.replication.dictionary_state import Operation, extended_command
from libcpg.replication.lock_table import DEFAULT_LEASE

pytestmark = pytest.mark.simulation


async def run(make, main, **options):
    async def process():
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=None, **options) as shared:
            await main(shared)
            return "done"

    assert await make(1).spawn(1, process).wait() == "done"


def take_away(shared, lock):
    """Submit what a leader would, if the lease had run out. The holder does not know yet."""
    return shared.submit(extended_command(Operation.RELEASE, shared._core._owner, lock._request.number, 0, b""))


WRITES = {
    "set": lambda shared, **options: shared.set("key", b"new", **options),
    "ephemeral": lambda shared, **options: shared.set("key", b"new", ephemeral=True, **options),
    "delete": lambda shared, **options: shared.delete("key", **options),
    "compare_and_set": lambda shared, **options: shared.compare_and_set("key", b"old", b"new", **options),
    "replace": lambda shared, **options: shared.replace("key", 1, b"new", **options),
}


@pytest.mark.parametrize("write", WRITES)
async def test_write_in_the_block_needs_the_lock_unless_it_opts_out(simulated_cluster, write):
    async def main(shared):
        async with (lock := AsyncLock(shared, "job")):
            await shared.set("key", b"old")
            _ = take_away(shared, lock)
            for refusal in ("lost before the write", "is not held"):
                with pytest.raises(LockLost, match=refusal):
                    await WRITES[write](shared)
            assert await shared.get("key") == b"old"
            await WRITES[write](shared, lock=False)
            assert await shared.get("key") != b"old"
        await shared.set("after", b"")

    await run(simulated_cluster, main)


@pytest.mark.parametrize("end", ["released", "lost", "overdue"])
async def test_task_that_outlives_its_block_is_refused_only_after_a_loss(simulated_cluster, end):
    async def main(shared):
        async def write():
            await asyncio.sleep(1)
            await shared.set("key", b"")

        async with (lock := AsyncLock(shared, "job")):
            task = asyncio.create_task(write())
            if end == "lost":
                await take_away(shared, lock)
            lock._request.overdue = end == "overdue"  # The holder has noticed, but its replica has not run since.
        async with lock:  # A later acquisition does not cover the task.
            await asyncio.wait([task])
        assert (isinstance(task.exception(), LockLost), await shared.get("key") is None) == (end != "released",) * 2

    await run(simulated_cluster, main)


@pytest.mark.parametrize("lost", [0, 1], ids=["outer", "inner"])
async def test_nested_blocks_need_every_lock_and_an_explicit_one_only_itself(simulated_cluster, lost):
    async def main(shared):
        locks = AsyncLock(shared, "outer"), AsyncLock(shared, "inner")
        async with locks[0], locks[1]:
            await shared.set("both", b"")
            _ = take_away(shared, locks[lost])
            with pytest.raises(LockLost):
                await shared.set("refused", b"")
            await shared.set("one", b"", lock=locks[1 - lost])
        assert list(await shared.items()) == ["both", "one"]

    await run(simulated_cluster, main)


async def test_guard_follows_a_release_and_an_acquisition_inside_the_block(simulated_cluster):
    async def main(shared):
        async with (lock := AsyncLock(shared, "job")):
            lock.release()
            await shared.set("released", b"")
            await lock.acquire()
            await take_away(shared, lock)
            with pytest.raises(LockLost):
                await shared.set("refused", b"")
            await lock.acquire()
            await shared.set("held again", b"")

    await run(simulated_cluster, main)


async def test_release_does_not_overtake_the_writes_of_a_task(simulated_cluster):
    async def main(shared):
        async with (lock := AsyncLock(shared, "job")):
            task = asyncio.create_task(shared.set("key", b"first"))
            await asyncio.sleep(0)
        assert await lock.try_acquire()
        await task
        assert await shared.get("key") == b"first"

    await run(simulated_cluster, main)


async def test_block_that_another_task_ends_leaves_no_guard_behind(simulated_cluster):
    """asyncio closes an abandoned generator in a task of its own."""

    async def main(shared):
        async def jobs():
            async with lock:
                yield

        lock, generator = AsyncLock(shared, "job"), jobs()
        await anext(generator)
        await take_away(shared, lock)
        await asyncio.ensure_future(generator.aclose())
        await shared.set("after", b"")
        await asyncio.create_task(shared.set("later task", b""))
        assert list(await shared.items()) == ["after", "later task"]

    await run(simulated_cluster, main)


@pytest.mark.parametrize("name", ["job", "other"])
async def test_task_left_over_from_a_loss_writes_again_only_under_that_lock(simulated_cluster, name):
    async def main(shared):
        async def write():
            await asyncio.sleep(1)
            async with AsyncLock(shared, name):
                await shared.set("key", b"")

        async with (lock := AsyncLock(shared, "job")):
            task = asyncio.create_task(write())
            await take_away(shared, lock)
        await asyncio.wait([task])
        assert (isinstance(task.exception(), LockLost), await shared.get("key") is None) == (name == "other",) * 2

    await run(simulated_cluster, main)


async def test_callbacks_other_tasks_and_another_dictionary_are_not_guarded(simulated_cluster):
    async def main(shared):
        async def earlier():
            await asyncio.sleep(1)
            await shared.set("earlier task", b"")

        tasks = [asyncio.create_task(earlier())]
        lock = AsyncLock(shared, "job", on_lost=lambda: tasks.append(asyncio.create_task(shared.set("callback", b""))))
        async with AsyncReplicatedDictionary("other", [1], create=True, state_directory=None) as other, lock:
            await take_away(shared, lock)
            await other.set("key", b"")
            await asyncio.gather(*tasks)
            assert list(await shared.items()) == ["callback", "earlier task"]

    await run(simulated_cluster, main)


async def test_reserved_name_is_refused(simulated_cluster):
    async def main(shared):
        with pytest.raises(InvalidParameter, match="reserved"):
            AsyncLock(shared, DEFAULT_LEASE)

    await run(simulated_cluster, main)


async def test_every_replica_knows_the_holder_also_from_a_snapshot(simulated_cluster):
    async def process(node):
        async with AsyncReplicatedDictionary("group", [1, 2, 3], create=True, state_directory=None) as shared:
            locks[node] = AsyncLock(shared, "job")
            await asyncio.Event().wait()

    def on(node, call):
        return cluster.spawn(node, call, locks[node]).wait()

    cluster, locks = simulated_cluster(3), {}
    processes = {node: cluster.spawn(node, process, node) for node in cluster.nodes}
    await cluster.wait_until(lambda: len(locks) == 3)
    assert await on(1, AsyncLock.holder) is None
    token = await on(2, AsyncLock.acquire)
    waiter = cluster.spawn(3, locks[3].acquire)
    del locks[1]
    processes[1].restart()
    await cluster.wait_until(lambda: len(locks) == 3)
    assert [await on(node, AsyncLock.holder) for node in locks] == [Holder(2, token)] * 3
    processes[2].kill()
    token = await waiter.wait()
    assert await on(1, AsyncLock.holder) == Holder(3, token)
