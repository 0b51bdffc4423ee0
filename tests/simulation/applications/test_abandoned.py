"""Watches, lock requests and calls that their users have abandoned cost nothing."""

import asyncio
import gc

import pytest

from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, Watch
from libcpg.replication.state.commands import write_command
from libcpg.replication.state.dictionary import DictionaryState


async def visit(*calls):
    tasks = [asyncio.create_task(call) for call in calls]
    await asyncio.sleep(1)
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


async def run(make, main, replicas):
    async def process():
        async with AsyncReplicatedDictionary("group", replicas, create=True, state_directory=None) as shared:
            await main(shared)

    await make(1).spawn(1, process).wait()


@pytest.mark.simulation
async def test_watch_lasts_as_long_as_it_is_used(simulated_cluster):
    async def main(shared):
        async def stream():
            async for change in await shared.watch():
                seen.append(change.key)

        await visit(*(stream() for _ in range(10)))
        async with await shared.watch() as closed:
            pass
        gc.collect()
        assert not shared._machine.watches
        await shared.set("unseen", b"")
        assert [change async for change in closed] == []

        asyncio.create_task(stream())  # noqa: RUF006 - only its watch keeps it alive
        await asyncio.sleep(1)
        assert any(wake.__self__._waiters for wake in shared._machine.watches.values())
        gc.collect()
        await shared.set("seen", b"")
        await asyncio.sleep(1)

    seen = []
    await run(simulated_cluster, main, [1])
    assert seen == ["seen"]


def test_blocking_watch_ends_without_the_garbage_collector():
    state = DictionaryState()
    kept = Watch(state, "")
    Watch(state, "")
    state.apply(write_command("key", b""))
    assert (len(state.watches), kept.next_change(0).key) == (1, "key")


@pytest.mark.simulation
@pytest.mark.parametrize("replicas", [[1], [1, 2, 3]], ids=["ready", "no majority"])
async def test_cancelled_calls_and_waiters_leave_nothing(simulated_cluster, replicas):
    async def main(shared):
        await visit(
            *(AsyncLock(shared, "job").acquire() for _ in range(10)),
            *(shared.set("key", b"", None, lock=False) for _ in range(10)),
            *(shared.watch(timeout=None) for _ in range(10)),
            shared.wait_keys_lost(),
        )
        await asyncio.sleep(1)
        state = shared._machine
        held = len(replicas) == 1  # A lock that was acquired stays held: its holder may be working without the object.
        assert (len(state.requests._wanted), len(state.locks.lock_requests(shared._core._owner))) == (held, held)
        assert not shared._core._submissions.has_queue
        assert not state.lost_keys._waiters

    await run(simulated_cluster, main, replicas)
