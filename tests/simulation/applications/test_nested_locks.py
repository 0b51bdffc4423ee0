"""Ways to write under a job's lock, beside another lock with a longer lease.

The fault is a pause of 6 s, which costs the process only the job's lock. Another node then takes that, and writes the key.
"""

import asyncio
import sys
from contextlib import AsyncExitStack

import pytest

from devtools.replication.holders import STANDARD
from devtools.replication.lease_sweeps import DELAY
from libcpg import CorosyncError
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary

pytestmark = pytest.mark.simulation


async def block(other, job, write):
    async with job:
        await write()


async def exit_stack(other, job, write):
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(job)
        await write()


async def generator(other, job, write):
    async def terms():
        async with job:
            yield

    async for _ in terms():
        await write()


async def thread_back_to_loop(other, job, write):
    loop = asyncio.get_running_loop()
    async with job:
        await asyncio.wrap_future(await asyncio.to_thread(asyncio.run_coroutine_threadsafe, write(), loop))


async def executor_back_to_loop(other, job, write):
    loop = asyncio.get_running_loop()
    async with job:
        await asyncio.wrap_future(await loop.run_in_executor(None, asyncio.run_coroutine_threadsafe, write(), loop))


async def eager_task(other, job, write):
    async with job:
        await asyncio.create_task(write(), **{"eager_start": True} if sys.version_info >= (3, 14) else {})


async def shielded(other, job, write):
    async with job:
        await asyncio.shield(write())


async def coroutine_awaited_later(other, job, write):
    async with job:
        later = write()
    await later


async def nested_blocks(other, job, write):
    async with other, job:
        await write()


async def next_run_takes_the_lock(other, job, write):
    async with job:
        task = asyncio.create_task(block(other, job, write))
    await task


async def try_acquire_in_a_block(other, job, write):
    async with other:
        if await job.try_acquire():
            await write()


async def acquire_with_timeout_in_a_block(other, job, write):
    async with other:
        await job.acquire(30)
        await write()


async def acquire_before_a_block(other, job, write):
    await job.acquire()
    await block(job, other, write)


async def acquire_through_wait_for(other, job, write):
    """Python 3.11 runs it in a task of its own."""
    async with other:
        await asyncio.wait_for(job.acquire(), 30)
        await write()


async def acquire_through_gather(other, job, write):
    async with other:
        await asyncio.gather(job.try_acquire())
        await write()


async def task_started_after_acquire(other, job, write):
    async with other:
        await job.acquire()
        await asyncio.create_task(write())


async def token_in_a_block(other, job, write):
    async with other:
        token = await job.acquire()
        await write(lambda: token)


async def token_attribute_in_a_block(other, job, write):
    async with other:
        await job.acquire(30)
        await write(lambda: job.token)


async def writer_task_of_the_leader(other, job, write):
    async def work():
        await queue.get()
        await write()

    async with other:
        queue, worker = asyncio.Queue(), asyncio.create_task(work())
        async with job:
            queue.put_nowait(None)
            await worker


async def other_token_inside_the_block(other, job, write):
    async with job, other as token:
        await write(lambda: token)


async def other_token_in_a_task_of_the_block(other, job, write):
    async def step():
        token = await other.acquire()
        await write(lambda: token)

    async with job:
        await asyncio.create_task(step())


NEEDS_THE_JOBS_LOCK = (
    block,
    exit_stack,
    generator,
    thread_back_to_loop,
    eager_task,
    shielded,
    nested_blocks,
    next_run_takes_the_lock,
    token_in_a_block,
    other_token_inside_the_block,
    other_token_in_a_task_of_the_block,
)
REFUSED = (
    executor_back_to_loop,
    coroutine_awaited_later,
    try_acquire_in_a_block,
    acquire_with_timeout_in_a_block,
    acquire_before_a_block,
    acquire_through_wait_for,
    acquire_through_gather,
    task_started_after_acquire,
)
NEEDS_ONLY_THE_OTHER_LOCK = (writer_task_of_the_leader,)
"""The guide names it."""
OUTCOMES = {
    **dict.fromkeys(NEEDS_THE_JOBS_LOCK, ("applied", "LockLost")),
    **dict.fromkeys(REFUSED, ("BadOperation", "BadOperation")),
    token_attribute_in_a_block: ("applied", "BadOperation"),
    **dict.fromkeys(NEEDS_ONLY_THE_OTHER_LOCK, ("applied", "applied")),
}
"""The outcome of each way on a healthy cluster, and that after the fault."""


def cases():
    """All of them run in ``make test``, and thus on each Python, but only without the fault."""
    for way in OUTCOMES:
        yield pytest.param(way, False, id=f"{way.__name__}-healthy")
        yield pytest.param(way, True, id=f"{way.__name__}-fault", marks=pytest.mark.extensive)


@pytest.mark.parametrize(("way", "fault"), list(cases()))
async def test_outcome_of_a_write(simulated_cluster, way, fault):
    async def member(node):
        async def write(lock=lambda: None):
            began.set()
            await may_write.wait()
            try:
                await shared.update({"key": b"former holder"}, lock=lock())
                outcomes.append("applied")
            except CorosyncError as error:
                outcomes.append(type(error).__name__)

        async with AsyncReplicatedDictionary("group", list(cluster.nodes), create=True, state_directory=None) as shared:
            job = AsyncLock(shared, "job", grace=3)
            if node == 1:
                await way(AsyncLock(shared, "other"), job, write)
            elif node == 2:
                await began.wait()
                await shared.set("key", b"successor", lock=await job.acquire())
                succeeded.set()
            await asyncio.Event().wait()

    cluster, outcomes = simulated_cluster(3 if fault else 1, token=STANDARD, delay=DELAY), []
    began, succeeded, may_write = asyncio.Event(), asyncio.Event(), asyncio.Event()
    holder, *_ = [cluster.spawn(node, member, node) for node in cluster.nodes]
    await began.wait()
    if fault:
        holder.pause()
        await asyncio.sleep(6)
        assert succeeded.is_set()
        holder.resume()
    may_write.set()
    await cluster.wait_until(lambda: outcomes)
    assert outcomes == [OUTCOMES[way][fault]]
