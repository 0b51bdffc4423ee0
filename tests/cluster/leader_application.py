"""An application that knows nothing of its test: the holder of a lock appends its name and token to a file."""

import asyncio
import sys

from libcpg.replication import AsyncLock, AsyncReplicatedDictionary


async def main(name, folder):
    async with AsyncReplicatedDictionary("leader", [1, 2, 3], create=True, state_directory=f"{folder}/state") as shared:
        lock = AsyncLock(shared, "leader")
        while True:
            async with lock as token:
                with open(f"{folder}/leaders", "a") as file:
                    file.write(f"{name} {token}\n")
                await lock.wait_lost()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
