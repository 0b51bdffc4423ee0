"""The library's own commands among a long queue of writes."""

import asyncio

import pytest

from libcpg.replication import AsyncLock, AsyncReplicatedDictionary
from libcpg.replication.protocol.submissions import Internal, Submission, Submissions
from libcpg.replication.state.commands import write_command
from tests.support.work import lines_run


def test_internal_commands_keep_their_order_and_overtake_only_what_they_may():
    queue = Submissions()
    for command in b"abcd":
        queue.add(Submission(bytes([command]), print, 1))
    for command, behind in ((b"1", 0), (b"2", 2), (b"3", 1)):
        queue.add_internal(Internal(command, print, 1), behind)
    queue.start_batch(6)
    queue.add_internal(Internal(b"4", print, 1))
    queue.add_internal(Internal(b"5", print, 1), 2)
    assert b"".join(each.command for each in (*queue.batch, *queue._queue)) == b"1ab234c5d"


@pytest.mark.simulation
async def test_releases_do_not_each_visit_every_queued_write(simulated_cluster):
    async def cost(shared, count):
        locks = [AsyncLock(shared, str(number)) for number in range(count)]
        await asyncio.gather(*(lock.acquire() for lock in locks))
        writes = [shared.submit(write_command("key", b"")) for _ in range(300)]
        for lock in locks:
            lock.release()
        lines = lines_run(shared._core._manage)
        await asyncio.gather(*writes)
        return lines

    async def main():
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=None) as shared:
            assert await cost(shared, 10) < 2 * await cost(shared, 1)

    await simulated_cluster(1).spawn(1, main).wait()


@pytest.mark.simulation
@pytest.mark.parametrize("first", [0, 1], ids=["outer", "inner"])
async def test_release_stays_behind_a_write_that_several_locks_guard(simulated_cluster, first):
    async def main():
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=None) as shared:
            locks = AsyncLock(shared, "outer"), AsyncLock(shared, "inner")
            async with locks[0], locks[1]:
                backlog = [shared.submit(write_command("other", bytes(100_000))) for _ in range(30)]
                write = asyncio.create_task(shared.set("key", b"guarded"))
                await asyncio.sleep(0)
                for cancelled in backlog[::2]:
                    cancelled.cancel()
                locks[first].release()
                await write
            assert await shared.get("key") == b"guarded"

    await simulated_cluster(1).spawn(1, main).wait()
