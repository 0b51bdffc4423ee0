"""Ordinary ways to write under a lock, or beside one. No stale write is applied, and no unrelated one fails only after a fault.

Each way gets a lock and a function that writes 15 s later. The fault is a restart of the holder's daemon in between.
"""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, suppress

import pytest

from libcpg import BadOperation, CorosyncError
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary

pytestmark = pytest.mark.simulation


async def block(lock, write):
    async with lock as token:
        await write(token)


async def task_of_the_block(lock, write):
    async with lock as token:
        await asyncio.create_task(write(token))


async def async_dependency(lock, write):
    """As FastAPI runs an ``async def`` dependency and endpoint."""

    @asynccontextmanager
    async def locked():
        async with lock as token:
            yield token

    async with AsyncExitStack() as stack:
        await write(await stack.enter_async_context(locked()))


async def task_left_running(lock, write):
    async with lock as token:
        task = asyncio.create_task(write(token))
        await lock.wait_lost(25)
    await task


async def object_shared_by_two_tasks(lock, write):
    async def second():
        await asyncio.sleep(10)
        with suppress(BadOperation):
            async with lock:
                await asyncio.sleep(15)

    other = asyncio.create_task(second())
    await block(lock, write)
    await other


async def dependency_in_another_context(lock, write):
    """As FastAPI runs a ``def`` dependency: it enters and leaves the block in copies of the request's context."""
    token = await asyncio.create_task(lock.__aenter__())
    await write(token)
    await asyncio.create_task(lock.__aexit__())


async def acquire_with_timeout(lock, write):
    await write(await lock.acquire(30))
    lock.release()


async def try_acquire(lock, write):
    await write(await lock.try_acquire())
    lock.release()


def start_worker(write):
    async def work():
        await write(await queue.get())

    queue = asyncio.Queue()
    return queue, asyncio.create_task(work())


async def worker_behind_a_queue(lock, write):
    queue, worker = start_worker(write)
    async with lock as token:
        queue.put_nowait(token)
        await worker


async def worker_left_running(lock, write):
    queue, worker = start_worker(write)
    async with lock as token:
        queue.put_nowait(token)
        await lock.wait_lost(25)
    await worker


async def worker_of_an_earlier_term(lock, write):
    queue, worker = start_worker(write)
    async with lock as token:
        queue.put_nowait(token)
        await lock.wait_lost(25)
    await asyncio.sleep(5)
    async with lock:
        await worker


async def endpoint_of_a_leader(lock, write):
    async def lead():
        async with lock as token:
            leads.set_result(token)
            await asyncio.sleep(25)

    leads = asyncio.get_running_loop().create_future()
    leader = asyncio.create_task(lead())
    await write(await leads)
    await leader


async def unrelated_task(lock, write):
    other = asyncio.create_task(write(False))
    async with lock:
        await other


async def unrelated_scheduled_job(lock, write):
    """A scheduler such as APScheduler sets its one timer again for each new job, and so inherits the block that added it."""
    async with lock:
        job = asyncio.create_task(write(False))
        await asyncio.sleep(8)
    await job


async def unrelated_on_a_standby(lock, write):
    """Another node holds the lock, and its daemon is the one that restarts."""
    await asyncio.sleep(2)
    await unrelated_task(lock, write)


WITHOUT_TOKENS = {
    **dict.fromkeys(
        [block, task_of_the_block, async_dependency, task_left_running, object_shared_by_two_tasks], ("applied", "LockLost")
    ),
    **dict.fromkeys(
        [
            dependency_in_another_context,
            acquire_with_timeout,
            try_acquire,
            worker_behind_a_queue,
            worker_left_running,
            worker_of_an_earlier_term,
            endpoint_of_a_leader,
            unrelated_task,
            unrelated_on_a_standby,
        ],
        ("BadOperation", "BadOperation"),
    ),
    unrelated_scheduled_job: ("LockLost", "LockLost"),
}
"""The outcome of each way on a healthy cluster, and that after the fault."""


async def outcome(make, way, *, fault, passes_token):
    async def member(node):
        async def write(token):
            seen.append("began")
            await asyncio.sleep(15)
            try:
                await shared.set("key", b"", **{"lock": token} if passes_token else {})
                seen.append("applied")
            except CorosyncError as error:
                seen.append(type(error).__name__)
            assert (await shared.get("key") is not None) == (seen[1] == "applied")
            seen.append("checked")

        async with AsyncReplicatedDictionary("group", list(cluster.nodes), create=True, state_directory=None) as shared:
            lock = AsyncLock(shared, "job")
            await (way(lock, write) if node == len(cluster.nodes) else lock.acquire())
            await asyncio.Event().wait()

    cluster, seen = make(2 if way is unrelated_on_a_standby else 1), []
    for node in cluster.nodes:
        cluster.spawn(node, member, node)
    await cluster.wait_until(lambda: seen)
    if fault:
        await asyncio.sleep(1)
        cluster.nodes[1].leave()
    await cluster.wait_until(lambda: "checked" in seen)
    return seen[1]


def quick_for(*quick):
    marks = {way: () if way in quick else pytest.mark.extensive for way in WITHOUT_TOKENS}
    return [pytest.param(way, id=way.__name__, marks=marks[way]) for way in WITHOUT_TOKENS]


@pytest.mark.parametrize("fault", [False, True], ids=["healthy", "fault"])
@pytest.mark.parametrize("way", quick_for(task_left_running, acquire_with_timeout))
async def test_write_without_a_token_is_guarded_or_refused_from_the_start(simulated_cluster, way, fault):
    assert await outcome(simulated_cluster, way, fault=fault, passes_token=False) == WITHOUT_TOKENS[way][fault]


@pytest.mark.parametrize("fault", [False, True], ids=["healthy", "fault"])
@pytest.mark.parametrize("way", quick_for(worker_of_an_earlier_term, unrelated_scheduled_job))
async def test_write_with_a_token_fails_exactly_if_its_lock_was_lost(simulated_cluster, way, fault):
    is_stale = fault and not way.__name__.startswith("unrelated")
    assert await outcome(simulated_cluster, way, fault=fault, passes_token=True) == ("LockLost" if is_stale else "applied")


@pytest.mark.parametrize("options", [{}, {"lock": False}], ids=["no token", "lock=False"])
async def test_nightly_job_cannot_break_the_other_writes(simulated_cluster, options):
    async def service():
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=None) as shared:

            async def job():
                async with AsyncLock(shared, "backup"):
                    await shared.set("backup", b"")

            await shared.set("before", b"", **options)
            (error,) = await asyncio.gather(job(), return_exceptions=True)
            await shared.set("later", b"", **options)
            return type(error), list(await shared.items())

    expected = (type(None), ["backup", "before", "later"]) if options else (BadOperation, ["before", "later"])
    assert await simulated_cluster(1).spawn(1, service).wait() == expected
