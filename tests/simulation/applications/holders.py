"""A service whose processes compete for one lock and register a key each, and the checks on them."""

import asyncio

from libcpg import replication
from tests.simulation.replication.previous import previous

STANDARD = 3.65
"""The token timeout of three nodes with the default settings."""


def now():
    return asyncio.get_running_loop().time()


class Service:
    """``old`` has the nodes whose next process runs 1.3.0. A holder keeps the lock for ``hold`` seconds, or until it is lost."""

    def __init__(self, cluster, replicas=None, *, old=(), grace=None, hold=None):
        self.cluster, self.replicas, self.old = cluster, list(replicas or cluster.nodes), set(old)
        self.grace, self.hold = grace, hold
        self.processes, self.shared, self.locks = {}, {}, {}
        self.contenders = set()
        self.grants, self.losses, self.lost_keys = [], [], []
        """The node and the time of each."""
        self._working = {}

    async def start(self, holder, *waiters, leader=None):
        for node in self.replicas:
            self.processes[node] = self.cluster.spawn(node, self._run, node)
        await self.cluster.wait_until(self.is_ready)
        for _ in range(len(self.replicas)):
            if leader not in (None, current := self.shared[holder].status.leader):
                self.processes[current].kill()
                await asyncio.sleep(0.5)
                self.processes[current].restart()
                await asyncio.sleep(0.5)
        assert leader in (None, self.shared[holder].status.leader)
        for node in (holder, *waiters):
            self.contenders.add(node)
            await asyncio.sleep(0.5)
        assert self.grants[0][0] == holder
        await asyncio.sleep(self.cluster.random.random())
        return self

    def is_ready(self):
        return all(node in self.shared and self.shared[node].status.leader for node in self.replicas)

    async def handover(self, timeout=100):
        """Return the seconds until the next grant."""
        start, count = now(), len(self.grants)
        await self.cluster.wait_until(lambda: len(self.grants) > count, timeout)
        return self.grants[count][1] - start

    async def _run(self, node):
        library = previous() if node in self.old else replication
        shared = library.AsyncReplicatedDictionary("group", self.replicas, create=True, state_directory="/state")
        self.shared[node] = shared
        async with shared, asyncio.TaskGroup() as tasks:
            tasks.create_task(self._register(node, shared))
            await self.cluster.wait_until(lambda: node in self.contenders, 1000)
            lock = self.locks[node] = library.AsyncLock(shared, "job", grace=self.grace)
            while True:
                async with lock:
                    assert not [each for each in self.replicas if each != node and self._is_working(each)], "two holders"
                    self.grants.append((node, now()))
                    self._working[node] = self.processes[node].pid
                    if await lock.wait_lost(self.hold):
                        self.losses.append((node, now()))
                    del self._working[node]

    async def _register(self, node, shared):
        while True:
            await shared.set(f"service/{node}", b"", None, ephemeral=True)
            assert await shared.wait_keys_lost() == {f"service/{node}"}
            assert f"service/{node}" not in shared._machine.ephemeral.get(shared._core._owner, ()), "a false alarm"
            self.lost_keys.append((node, now()))

    async def check_registry(self):
        """Check that all processes are registered, which they are only if they were told of every loss."""
        await self.cluster.wait_until(self.is_ready)
        await asyncio.sleep(2)
        for node, shared in self.shared.items():
            assert f"service/{node}" in shared._machine.ephemeral.get(shared._core._owner, ()), "a key has vanished untold"

    def _is_working(self, node):
        process = self.processes[node]
        return process.running and not process.paused and self._working.get(node) == process.pid and self.locks[node].held
