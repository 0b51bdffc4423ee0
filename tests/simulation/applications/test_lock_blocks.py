"""A write needs the locks whose tokens it has, from ``lock=`` or from its blocks. Anybody can ask who holds it."""

import asyncio
from contextvars import copy_context
from unittest.mock import AsyncMock, create_autospec

import pytest

from libcpg import BadOperation, InvalidParameter
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, Holder, LockLost, lock_blocks
from libcpg.replication.lock_blocks import enclosing_blocks
from libcpg.replication.lock_conditions import LOCK_CONDITIONS_LIMIT
from libcpg.replication.state.commands import Operation, extended_command
from libcpg.replication.state.lock_table import DEFAULT_LEASE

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

    await run(simulated_cluster, main)


@pytest.mark.parametrize("write", WRITES)
async def test_token_stands_for_one_acquisition(simulated_cluster, write):
    async def main(shared):
        lock = AsyncLock(shared, "job")
        async with lock as earlier:
            await shared.set("key", b"old")
        async with lock as token:
            for stale in (earlier, (token, earlier), (earlier, token), token + 1, 0):
                with pytest.raises(LockLost):
                    await WRITES[write](shared, lock=stale)
            assert await shared.get("key") == b"old"
            await WRITES[write](shared, lock=int(str(token)))
            assert await shared.get("key") != b"old"

    await run(simulated_cluster, main)


@pytest.mark.parametrize("options", [{}, {"lock": None}], ids=["omitted", "None"])
@pytest.mark.parametrize("first", ["lock", "write"])
@pytest.mark.parametrize("write", WRITES)
async def test_lock_and_write_without_a_token_exclude_each_other(simulated_cluster, write, first, options):
    async def main(shared):
        async def lock():
            AsyncLock(shared, "job")

        steps = [lock, lambda: WRITES[write](shared, **options)][:: 1 if first == "lock" else -1]
        await shared.set("key", b"old", lock=False)
        await steps[0]()
        before = await shared.entry("key")
        with pytest.raises(BadOperation, match=r"lock=token.*lock=False"):
            await steps[1]()
        assert await shared.entry("key") == before
        await steps[0]()

    await run(simulated_cluster, main)


async def test_anything_but_tokens_or_false_is_refused(simulated_cluster):
    async def main(shared):
        async with (lock := AsyncLock(shared, "job")) as token:
            for wrong in (lock, True, [token], str(token), float(token), (token, None), (token, False), (0, lock), ((token,),)):
                with pytest.raises(TypeError, match="pass lock=token"):
                    await shared.set("key", b"", lock=wrong)
            for wrong in ((), tuple(range(LOCK_CONDITIONS_LIMIT + 1))):
                with pytest.raises(InvalidParameter, match="lock: expected at"):
                    await shared.set("key", b"", lock=wrong)
            assert await shared.items() == {}
            await shared.set("key", b"", lock=(token,) * 2000)

    await run(simulated_cluster, main)


@pytest.mark.extensive
async def test_write_can_need_as_many_locks_as_the_limit(simulated_cluster):
    async def main(shared):
        tokens = await asyncio.gather(*(AsyncLock(shared, str(each)).acquire() for each in range(LOCK_CONDITIONS_LIMIT)))
        await shared.set("key", b"", lock=tuple(tokens))
        assert await shared.get("key") == b""

    await run(simulated_cluster, main)


async def test_token_of_another_dictionary_or_of_an_earlier_object_is_refused(simulated_cluster):
    async def process():
        tokens = []
        for group in ("group", "other", "group"):
            async with AsyncReplicatedDictionary(group, [1], create=True, state_directory="/state") as shared:
                own = await AsyncLock(shared, "job").acquire()
                for token in tokens:
                    with pytest.raises(LockLost, match="through this dictionary object"):
                        await shared.set("key", b"", lock=token)
                tokens.append(own)
        return tokens

    assert len(await simulated_cluster(1).spawn(1, process).wait()) == 3


@pytest.mark.parametrize("end", ["released", "lost"])
async def test_task_that_outlives_its_block_is_refused(simulated_cluster, end):
    async def main(shared):
        async def write():
            await asyncio.sleep(1)
            await shared.set("key", b"")

        async with (lock := AsyncLock(shared, "job")):
            task = asyncio.create_task(write())
            if end == "lost":
                await take_away(shared, lock)
        async with lock:  # A later acquisition does not cover the task.
            await asyncio.wait([task])
        assert (type(task.exception()), await shared.get("key")) == (LockLost, None)

    await run(simulated_cluster, main)


@pytest.mark.parametrize("lost", [0, 1], ids=["outer", "inner"])
async def test_nested_blocks_need_every_lock_whichever_tokens_are_passed(simulated_cluster, lost):
    async def main(shared):
        locks = AsyncLock(shared, "outer"), AsyncLock(shared, "inner")
        async with locks[0] as outer, locks[1] as inner:
            await shared.set("both", b"")
            _ = take_away(shared, locks[lost])
            writes = [shared.set("refused", b"", lock=lock) for lock in (None, outer, inner, (outer, inner))]
            for outcome in await asyncio.gather(*writes, return_exceptions=True):
                assert "lost before the write" in str(outcome)
            await shared.set("none", b"", lock=False)
        assert list(await shared.items()) == ["both", "none"]

    await run(simulated_cluster, main)


@pytest.mark.parametrize("end", ["released", "lost"])
@pytest.mark.parametrize("write", WRITES)
async def test_open_block_needs_its_lock_until_the_write_has_a_new_token_for_it(simulated_cluster, write, end):
    async def main(shared):
        async with (leader := AsyncLock(shared, "leader")):
            await shared.set("key", b"old")
            if end == "lost":
                await take_away(shared, leader)
            else:
                leader.release()
            async with AsyncLock(shared, "customer") as token:
                with pytest.raises(LockLost, match="'leader' is not held by the block"):
                    await WRITES[write](shared, lock=token)
                assert await shared.get("key") == b"old"
                await WRITES[write](shared, lock=(token, await leader.acquire()))
                assert await shared.get("key") != b"old"

    await run(simulated_cluster, main)


async def test_token_frees_a_task_from_an_ended_block_that_it_has_inherited(simulated_cluster):
    """Before Python 3.15, a server's connection passes the blocks of one request on to the next."""

    async def main(shared):
        async def next_request():
            async with AsyncLock(shared, "second") as token:
                with pytest.raises(LockLost, match=r"'first'.*pass lock=token"):
                    await shared.set("refused", b"")
                await shared.set("stored", b"", lock=token)

        async with (lock := AsyncLock(shared, "first")):
            await take_away(shared, lock)
            inherited = copy_context()
        await asyncio.create_task(next_request(), context=inherited)
        assert list(await shared.items()) == ["stored"]

    await run(simulated_cluster, main)


async def test_release_or_acquisition_inside_the_block_does_not_change_its_token(simulated_cluster):
    async def main(shared):
        async with (lock := AsyncLock(shared, "job")):
            lock.release()
            with pytest.raises(LockLost):
                await shared.set("released", b"")
            token = await lock.acquire()
            with pytest.raises(LockLost):
                await shared.set("held again", b"")
            await shared.set("new token", b"", lock=token)
        assert (list(await shared.items()), await lock.holder()) == (["new token"], None)

    await run(simulated_cluster, main)


async def test_blocks_may_end_in_any_order(simulated_cluster):
    async def main(shared):
        first, second = AsyncLock(shared, "first"), AsyncLock(shared, "second")
        await first.__aenter__()
        async with second:
            await first.__aexit__()
            await shared.set("key", b"")
        with pytest.raises(BadOperation):
            await shared.set("key", b"")

    await run(simulated_cluster, main)


async def test_end_of_a_lost_block_leaves_the_next_user_of_the_object_alone(simulated_cluster):
    async def main(shared):
        async def second():
            await lost.wait()
            async with lock:
                entered.set()
                await asyncio.sleep(1)
                await shared.set("second", b"")

        lock, lost, entered = AsyncLock(shared, "job"), asyncio.Event(), asyncio.Event()
        task = asyncio.create_task(second())
        async with lock:
            await take_away(shared, lock)
            lost.set()
            await entered.wait()
        await task
        async with lock:
            await shared.set("first", b"")
        assert list(await shared.items()) == ["first", "second"]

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


async def test_block_that_another_task_ends_leaves_no_condition_behind(simulated_cluster):
    """asyncio closes an abandoned generator in a task of its own."""

    async def main(shared):
        async def jobs():
            async with lock:
                yield

        lock, generator = AsyncLock(shared, "job"), jobs()
        await anext(generator)
        await take_away(shared, lock)
        await asyncio.ensure_future(generator.aclose())
        with pytest.raises(BadOperation):
            await shared.set("refused", b"")
        async with lock:
            await shared.set("after", b"")
            await asyncio.create_task(shared.set("later task", b""))
        assert list(await shared.items()) == ["after", "later task"]

    await run(simulated_cluster, main)


@pytest.mark.parametrize("end", ["left", "released", "lost"])
@pytest.mark.parametrize("name", ["job", "other"])
async def test_block_of_its_own_replaces_an_ended_one_unless_that_has_lost_another_lock(simulated_cluster, name, end):
    async def main(shared):
        async def write():
            await asyncio.sleep(1)
            async with AsyncLock(shared, name):
                await shared.set("key", b"")

        async with (lock := AsyncLock(shared, "job")):
            task = asyncio.create_task(write())
            if end == "lost":
                await take_away(shared, lock)
            elif end == "released":
                lock.release()
        if (name, end) == ("other", "lost"):
            with pytest.raises(LockLost, match="'job' is not held by the block"):
                await task
        else:
            await task

    await run(simulated_cluster, main)


async def test_acquire_in_a_block_refuses_only_its_own_task_and_only_until_the_release(simulated_cluster):
    async def main(shared):
        async def heartbeat():
            await acquired.wait()
            await shared.set("heartbeat", b"")

        async def take_elsewhere():
            await AsyncLock(shared, "job").acquire()

        job, acquired = AsyncLock(shared, "job"), asyncio.Event()
        async with AsyncLock(shared, "leader"):
            task = asyncio.create_task(heartbeat())
            token = await job.acquire()
            acquired.set()
            await task
            with pytest.raises(BadOperation, match="'job' was acquired without 'with'"):
                await shared.set("refused", b"")
            await shared.set("token", b"", lock=token)
            job.release()
            await shared.set("released", b"")
            await asyncio.create_task(take_elsewhere())
            assert await job.try_acquire() is None
            await shared.set("not acquired", b"")
        assert list(await shared.items()) == ["heartbeat", "not acquired", "released", "token"]

    await run(simulated_cluster, main)


async def test_next_acquisition_supersedes_a_lost_one_that_was_never_released(simulated_cluster):
    async def main(shared):
        async with AsyncLock(shared, "leader"):
            await (lost := AsyncLock(shared, "job")).acquire()
            await take_away(shared, lost)
            async with AsyncLock(shared, "job"):
                await shared.set("inside", b"")
            await shared.set("after", b"")

    await run(simulated_cluster, main)


async def test_task_does_not_collect_its_calls_of_acquire(simulated_cluster):
    async def main(shared):
        lock = AsyncLock(shared, "job")
        for _ in range(5):
            lock.acquire().close()
            await lock.acquire()
            lock.release()
        assert len(lock_blocks._calls.get()) == 1

    await run(simulated_cluster, main)


def test_mock_of_a_lock_can_be_awaited():
    lock = create_autospec(AsyncLock, instance=True)
    assert isinstance(lock.acquire, AsyncMock)
    assert isinstance(lock.try_acquire, AsyncMock)


async def test_chain_of_tasks_does_not_collect_blocks(simulated_cluster):
    async def main(shared):
        async def link(left):
            async with AsyncLock(shared, "job"):
                if not left:
                    return len(enclosing_blocks())
                task = asyncio.create_task(link(left - 1))
            return await task

        assert await link(5) == 1

    await run(simulated_cluster, main)


async def test_block_does_not_extend_to_callbacks_or_another_dictionary(simulated_cluster):
    async def main(shared):
        tasks = []
        lock = AsyncLock(shared, "job", on_lost=lambda: tasks.append(asyncio.create_task(shared.set("callback", b""))))
        async with AsyncReplicatedDictionary("other", [1], create=True, state_directory=None) as other, lock:
            await take_away(shared, lock)
            await other.set("key", b"")
            with pytest.raises(BadOperation):
                await tasks[0]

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
