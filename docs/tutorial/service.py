"""A replicated dictionary with asyncio: it reads KEY=VALUE lines, and prints every change. It keeps them only in memory."""

import asyncio
import sys

from libcpg import CorosyncError
from libcpg.replication import AsyncReplicatedDictionary, AsyncWatch


async def show(changes: AsyncWatch) -> None:
    print("ready", changes.initial, flush=True)
    async for change in changes:
        print(change.key, "is now", change.value, flush=True)


async def main(replicas: int, create: bool) -> None:
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with AsyncReplicatedDictionary("dictionary", range(1, replicas + 1), create=create, state_directory=None) as dictionary:
        showing = asyncio.create_task(show(await dictionary.watch(timeout=None)))
        async for line in lines:
            key, _, value = line.strip().partition(b"=")
            try:
                await dictionary.set(key.decode(), value)
            except CorosyncError as error:
                print(f"{type(error).__name__}: {error}", flush=True)
    await showing


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]), "--create" in sys.argv))
