"""A web server with a replica, a lock and a watch, which suffers a fault on request: busy_server.py DIRECTORY

It prints its port. DIRECTORY must be a small volume of its own.
"""

import asyncio
import os
import resource
import socket
import sys
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import uvicorn
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Route

from libcpg.replication import AsyncLock, AsyncReplicatedDictionary


@contextmanager
def slow_turns():
    async def work():
        while True:
            time.sleep(0.25)
            await asyncio.sleep(0)

    task = asyncio.create_task(work())
    yield
    task.cancel()


@contextmanager
def computing_threads():
    def compute():
        while not stop.is_set():
            sum(range(1000))

    stop = threading.Event()
    for _ in range(2):
        threading.Thread(target=compute, daemon=True).start()
    yield
    stop.set()


@contextmanager
def limited(kind, value):
    limits = resource.getrlimit(kind)
    resource.setrlimit(kind, (value, limits[1]))
    yield
    resource.setrlimit(kind, limits)


def no_free_descriptor():
    """The limit stays above 0, since ``poll`` refuses more descriptors than that. The first three are always in use."""
    return limited(resource.RLIMIT_NOFILE, 3)


@contextmanager
def full_volume():
    path = Path(sys.argv[1], "upload")
    with open(path, "wb", buffering=0) as file, suppress(OSError):
        for _ in range(os.statvfs(path).f_blocks):
            file.write(bytes(1 << 20))
    yield
    path.unlink()


def read_only_volume():
    """Linux refuses to remount a volume with files that are open for writing. This limit also makes every write fail."""
    return limited(resource.RLIMIT_FSIZE, 0)


FAULTS = {fault.__name__: fault for fault in (slow_turns, computing_threads, no_free_descriptor, full_volume, read_only_volume)}


async def main():
    states, cache, faults = set(), {}, ExitStack()
    shared = AsyncReplicatedDictionary(
        "busy", [1, 2, 3], state_directory=sys.argv[1], on_change=lambda status: states.add(status.state.name)
    )

    async def follow(watch):
        while True:
            cache.update((change.key, change.value) for change in await watch.next_changes())

    async def status(request):
        answer = {"state": shared.status.state.name, "leads": shared.status.is_leader, "held": lock.held}
        return JSONResponse(answer | {"states": list(states), "keys": list(cache)})

    async def begin(request):
        faults.enter_context(FAULTS[request.path_params["fault"]]())
        return await status(request)

    async def end(request):
        faults.close()
        return await status(request)

    async def write(request):
        await shared.set(request.path_params["key"], b"", 60, lock=token)
        return await status(request)

    listener = socket.create_server(("127.0.0.1", 0))
    print(listener.getsockname()[1], flush=True)
    async with shared, asyncio.TaskGroup() as tasks:
        lock = AsyncLock(shared, "scheduler")
        token = await lock.acquire()
        tasks.create_task(follow(await shared.watch(timeout=None)))
        routes = [Route("/status", status), Route("/begin/{fault}", begin), Route("/end", end), Route("/write/{key}", write)]
        await uvicorn.Server(uvicorn.Config(Starlette(routes=routes), log_level="error", timeout_keep_alive=600)).serve(
            [listener]
        )


if __name__ == "__main__":
    asyncio.run(main())
