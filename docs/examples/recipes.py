"""Four recipes on a replicated dictionary: an election, a queue, a semaphore and a time to live. Each says how it fails."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from contextlib import asynccontextmanager

from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, LockLost


async def lead(shared: AsyncReplicatedDictionary, address: bytes, work: Callable[[int], Coroutine[None, None, None]]) -> None:
    """Run ``work`` with a token whenever this node is elected. The others find its address under the key ``leader``.

    That key names a failed leader until its lease has run out. A leader that was paused can still act once before it is
    cancelled, so ``work`` must give its token to any outside resource.
    """
    lock = AsyncLock(shared, "leader")
    while True:
        try:
            async with lock as token, asyncio.TaskGroup() as tasks:
                await shared.set("leader", address, timeout=None, ephemeral=True, lock=token)
                running = tasks.create_task(work(token))
                await lock.wait_lost()
                running.cancel()
        except* LockLost:
            pass  # Stand again.


async def enqueue(shared: AsyncReplicatedDictionary, name: str, job: bytes) -> None:
    """Append a job to the queue, unless one of this name has been appended before.

    So after any error or crash, call it again with the same name. The names under ``seen/`` stay until you delete them.
    """
    while await shared.get(f"seen/{name}") is None:
        last = await shared.get("last")
        number = int(last or 0) + 1
        writes = {"last": b"%d" % number, f"queue/{number:020}": job, f"seen/{name}": b""}
        await shared.update(writes, expected={"last": last, f"seen/{name}": None}, lock=False)


async def dequeue(shared: AsyncReplicatedDictionary, handle: Callable[[bytes], Mapping[str, bytes | None]]) -> bool:
    """Remove the oldest job, and store the writes that ``handle`` returns for it. Return False if the queue is empty.

    Those writes are applied exactly once. ``handle`` itself can run again, such as when two nodes take the same job.
    """
    head = await shared.items("queue/", limit=1)
    for key, job in head.items():
        await shared.update({**handle(job), key: None}, expected={key: job}, lock=False)
    return bool(head)


@asynccontextmanager
async def semaphore(shared: AsyncReplicatedDictionary, name: str, places: int) -> AsyncIterator[tuple[AsyncLock, int]]:
    """Hold one of ``places`` locks, and yield it with its token.

    It polls, so waiters are not served in order. A place can be lost like any lock, so give the token to the writes.
    """
    while True:
        for place in range(places):
            lock = AsyncLock(shared, f"{name}/{place}")
            if (token := await lock.try_acquire()) is not None:
                try:
                    yield lock, token
                finally:
                    lock.release()
                return
        await asyncio.sleep(0.5)


async def set_for(shared: AsyncReplicatedDictionary, key: str, value: bytes, seconds: float) -> None:
    """Set a key that ``delete_expired`` removes after this time, unless it has been renewed.

    It trusts the hosts' clocks, and the key stays readable until the next sweep. Do not write the key in any other way.
    """
    deadline = f"{time.time() + seconds:020.3f}"
    await shared.update({key: value, f"deadline/{key}": deadline.encode(), f"due/{deadline}/{key}": b""}, lock=False)


async def delete_expired(shared: AsyncReplicatedDictionary) -> None:
    """Sweep the keys of ``set_for``. Call it periodically, on any number of nodes."""
    while due := next(iter(await shared.items("due/", limit=1)), None):
        _, deadline, key = due.split("/", 2)
        if float(deadline) > time.time():
            return
        await shared.update({key: None, f"deadline/{key}": None}, expected={f"deadline/{key}": deadline.encode()}, lock=False)
        await shared.delete(due, lock=False)
