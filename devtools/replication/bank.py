"""An application that moves money between accounts with ``update``, under random faults."""

import asyncio
import random
from contextlib import aclosing, suppress

from libcpg import LibraryError, TimedOut
from libcpg.replication import AsyncReplicatedDictionary

ACCOUNTS = {f"account/{number}": b"100" for number in range(4)}


async def transfers(make):
    """Each node moves money between accounts, reads them all, and keeps a cache. The sum must never change."""

    def check(accounts, where):
        assert sum(map(int, accounts.values())) == 400, f"the sum has changed in {where}"

    async def follow(changes):
        cache = dict(changes.initial)
        while True:
            check(cache, "a cache")
            cache.update((change.key, change.value) for change in await changes.next_changes())

    async def transfer(shared):
        check(accounts := await shared.items("account/", local=random.random() < 0.5), "a read")
        source, target = random.sample(sorted(accounts), 2)
        amount = random.randint(1, 20)
        writes = {source: b"%d" % (int(accounts[source]) - amount), target: b"%d" % (int(accounts[target]) + amount)}
        applied.append(await shared.update(writes, expected={key: accounts[key] for key in writes}))

    async def connected():
        while True:
            shared = AsyncReplicatedDictionary("bank", [1, 2, 3], create=True, state_directory="/state")
            with suppress(LibraryError):  # A fault can stop the daemon while the process starts.
                await shared.connect()
                return shared
            await asyncio.sleep(1)

    async def main():
        async with aclosing(await connected()) as shared:
            await shared.update(ACCOUNTS, None, expected=dict.fromkeys(ACCOUNTS))
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(follow(await shared.watch("account/", timeout=None)))
                while True:
                    with suppress(TimedOut):
                        await transfer(shared)
                    await asyncio.sleep(random.choice((0, 1)))

    cluster, applied = make(3), []
    for node in cluster.nodes:
        cluster.spawn(node, main)
    await cluster.random_faults(20)
    before = sum(applied)
    await cluster.wait_until(lambda: sum(applied) > before + 3, 120)
