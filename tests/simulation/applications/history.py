"""Prints the history of an application under the faults of a seed: python history.py SEED"""

import asyncio
import logging
import random
import sys
from contextlib import suppress

from corosyncsim import simulate
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, LockLost, NotApplied, OutcomeUnknown

logger = logging.getLogger("application")


async def follow(shared):
    async for change in await shared.watch(timeout=None):
        logger.info("%s at %r", change, asyncio.get_running_loop().time())


async def application():
    """Uses the parts of asyncio whose implementations differ between Python versions."""
    shared = AsyncReplicatedDictionary("group", [1, 2, 3], create=True, state_directory="/state")
    async with shared, asyncio.TaskGroup() as tasks:
        tasks.create_task(follow(shared))
        lock = AsyncLock(shared, "job")
        while True:
            with suppress(TimeoutError, LockLost, NotApplied, OutcomeUnknown):
                try:
                    token = await asyncio.wait_for(lock.acquire(), 3)
                    await asyncio.gather(*(shared.set(key, b"%d" % token, lock=token, ephemeral=True) for key in "ab"))
                    await asyncio.sleep(random.random())
                finally:
                    lock.release()


async def history(make):
    cluster = make(3, loss=0.01)
    for node in cluster.nodes:
        cluster.spawn(node, application)
    await cluster.random_faults(40)
    return cluster.log()


if __name__ == "__main__":
    print(*simulate(history, seed=int(sys.argv[1])), sep="\n")
