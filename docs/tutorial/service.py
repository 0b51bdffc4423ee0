"""The replicated dictionary as a program: reads KEY=VALUE lines, and says whether each change is safe.

docs/start/tutorial.md explains it. The argument is the number of replicas that there are in all.
"""

from __future__ import annotations

import asyncio
import os
import sys

from coroipc.errors import LibraryError, TryAgain
from docs.tutorial.replicated import NoMajority, ReplicatedDictionary
from libcpg import AsyncCpg

RETRY_SECONDS = 0.01


async def send(cpg: AsyncCpg, messages: asyncio.Queue[bytes]) -> None:
    """Multicast messages in order; wait while the daemon takes none."""
    while True:
        message = await messages.get()
        while True:
            try:
                await cpg.mcast(message)
                break
            except TryAgain:
                await asyncio.sleep(RETRY_SECONDS)


async def receive(cpg: AsyncCpg, dictionary: ReplicatedDictionary) -> None:
    """Apply the group's events, and say when this replica begins or ceases to be writable."""
    async for event in cpg:
        before = dictionary.writable
        dictionary.handle(event)
        if dictionary.writable != before:
            print("writable" if dictionary.writable else "read-only", dictionary.data, flush=True)


async def change(dictionary: ReplicatedDictionary, key: str, value: str) -> str:
    """Set a key and return what became of it."""
    outcome: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
    try:
        dictionary.set(key, value, outcome.set_result)
    except NoMajority as error:
        return f"refused: {error}"
    return "confirmed" if await outcome else "unknown: the group has changed"


async def read_commands(dictionary: ReplicatedDictionary) -> None:
    """Carry out the lines of standard input, one after the other."""
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    while line := (await lines.readline()).decode().strip():
        key, _, value = line.partition("=")
        print(line, await change(dictionary, key, value), flush=True)


async def main(replicas: int) -> None:
    """Run one replica until the input ends. Raises LibraryError, also in a group, when the daemon ends."""
    async with AsyncCpg(initial_totem_configuration=True) as cpg:
        messages: asyncio.Queue[bytes] = asyncio.Queue()
        address = await cpg.local_nodeid(), os.getpid()
        dictionary = ReplicatedDictionary(replicas, address, messages.put_nowait)
        await cpg.join("dictionary")
        async with asyncio.TaskGroup() as tasks:
            background = [tasks.create_task(send(cpg, messages)), tasks.create_task(receive(cpg, dictionary))]
            await read_commands(dictionary)
            for task in background:
                task.cancel()


def run(replicas: int) -> int:
    """Return the exit status: 1 when the daemon has ended, so that the init system starts this program again."""
    try:
        asyncio.run(main(replicas))
        return 0
    except* LibraryError as errors:
        print(errors.exceptions[0], file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(run(int(sys.argv[1])))
