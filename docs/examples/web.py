"""Two recipes for a web service with several worker processes on each node: a job that runs once, and a coherent cache.

Run it with ``uvicorn docs.examples.web:app --workers 4``, and set STATE_DIRECTORY.
"""

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from libcpg import AsyncCpg, ConfigurationChange, CorosyncError, Deliver, Exist, LibraryError
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary

NODES = {1, 2, 3}
logger = logging.getLogger(__name__)


async def run_once_per_cluster(job: Callable[[int], Coroutine[None, None, None]], directory: str) -> None:
    """Run ``job`` with a fencing token in one worker of one node. Every worker calls this."""
    while True:
        try:
            async with AsyncReplicatedDictionary("web", NODES, create=True, state_directory=directory) as jobs:
                lock = AsyncLock(jobs, "scheduler")
                while True:
                    async with lock as token, asyncio.TaskGroup() as tasks:
                        running = tasks.create_task(job(token))
                        await lock.wait_lost()
                        running.cancel()
        except Exist:
            pass  # Another worker has this node's replica. Take over when it exits.
        except Exception:
            logger.exception("restarting the scheduler")
        await asyncio.sleep(1)


class Cache:
    """A worker's cache. A plain group carries the invalidations, and every worker is a member.

    Invalidations do not cross a partition, so it caches only while the workers of all NODES are in the group.
    """

    def __init__(self) -> None:
        self._values: dict[str, bytes] = {}
        self._group: AsyncCpg | None = None
        self._hears_all = False

    def get(self, key: str, load: Callable[[], bytes]) -> bytes:
        if not self._hears_all:  # It would miss invalidations.
            return load()
        if key not in self._values:
            self._values[key] = load()
        return self._values[key]

    async def invalidate(self, key: str) -> None:
        """Call this after changing the data. Raises CorosyncError if the other workers cannot be told."""
        self._values.pop(key, None)
        if self._group is None:
            raise LibraryError("invalidating a key")
        await self._group.mcast(key.encode())

    async def follow(self) -> None:
        while True:
            try:
                async with AsyncCpg(timeout=30) as group:
                    await group.join("web cache")
                    self._group = group
                    async for event in group:
                        if isinstance(event, Deliver):
                            self._values.pop(event.data.decode(), None)
                        else:  # The members have changed, and some may have missed messages.
                            self._values.clear()
                            if isinstance(event, ConfigurationChange):
                                self._hears_all = {member.nodeid for member in event.members} >= NODES
            except CorosyncError as error:
                logger.warning("not caching: %s", error)
            self._group, self._hears_all = None, False
            self._values.clear()
            await asyncio.sleep(1)


# The application. A file that all nodes share stands for its database.

cache = Cache()


async def schedule(token: int) -> None:
    print(f"worker {os.getpid()} schedules with token {token}", flush=True)
    try:
        await asyncio.Event().wait()
    finally:
        print(f"worker {os.getpid()} stops scheduling", flush=True)


async def greeting(request: Request) -> Response:
    database = Path(os.environ["STATE_DIRECTORY"], "greeting")
    if request.method == "PUT":
        database.write_bytes(await request.body())
        await cache.invalidate("greeting")
    return Response(cache.get("greeting", database.read_bytes))


@asynccontextmanager
async def lifespan(unused: Starlette) -> AsyncIterator[None]:
    async with asyncio.TaskGroup() as tasks:
        scheduler = tasks.create_task(run_once_per_cluster(schedule, os.environ["STATE_DIRECTORY"]))
        follower = tasks.create_task(cache.follow())
        yield
        scheduler.cancel()
        follower.cancel()


app = Starlette(routes=[Route("/", greeting, methods=["GET", "PUT"])], lifespan=lifespan)
