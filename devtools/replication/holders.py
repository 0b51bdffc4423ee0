"""A service whose processes compete for locks and register a key each, and the checks on them."""

import asyncio
from collections import defaultdict
from contextlib import suppress
from unittest.mock import patch

from devtools.replication.previous import previous
from libcpg import CorosyncError, replication

STANDARD = 3.65
"""The token timeout of three nodes with the default settings."""
LEASE = 2.2 * STANDARD + 2.5
"""The default lease with that timeout."""


def now():
    return asyncio.get_running_loop().time()


class Service:
    """``old`` has the nodes whose next process runs 3.0.0. A holder keeps a lock for ``hold`` seconds, or until it is lost.

    ``grace`` is that of the lock "job". Or ``graces`` maps the name of each lock to a function from a node to its grace.
    """

    def __init__(self, cluster, replicas=None, *, old=(), grace=None, graces=None, hold=None):
        self.cluster, self.replicas, self.old = cluster, list(replicas or cluster.nodes), set(old)
        self.graces, self.hold = graces or {"job": lambda node: grace}, hold
        self.processes, self.shared, self.locks = {}, {}, {}
        self.contenders = set()
        self.sync_seconds = defaultdict(float)
        """How much longer each node's syncs take."""
        self.grants, self.losses, self.lost_keys = [], [], []
        """The node and the time of each."""
        self.granted_at, self.lost_at = {}, {}
        """The latest such times by the name of the lock."""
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

    def holder(self, name="job"):
        return next((node for node in self.replicas if self._is_working(node, name)), None)

    async def handover(self, timeout=100):
        """Return the seconds until the next grant."""
        start, count = now(), len(self.grants)
        await self.cluster.wait_until(lambda: len(self.grants) > count, timeout)
        return self.grants[count][1] - start

    async def _run(self, node):
        library = previous() if node in self.old else replication
        while True:
            shared = library.AsyncReplicatedDictionary("group", self.replicas, create=True, state_directory="/state")
            # The host is shared, but each version stores its own kind of record.
            shared._open = patch("corosyncsim.applications.host.StateDirectory", library.StateDirectory)(shared._open)
            with suppress(CorosyncError):
                await shared.connect()
                break
            await asyncio.sleep(0.3)
        self.shared[node] = shared
        self._slow_down(node, shared._disk)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._register(node, shared))
                await self.cluster.wait_until(lambda: node in self.contenders, 1000)
                for name, grace in self.graces.items():
                    lock = library.AsyncLock(shared, name, grace=grace(node))
                    tasks.create_task(self._contend(node, name, lock))
        finally:
            await shared.aclose()

    def _slow_down(self, node, disk):
        def begin(begin=disk._begin):
            if self.sync_seconds[node] and disk._jobs[0][0].needs_sync:
                asyncio.get_running_loop().call_later(self.sync_seconds[node], begin)
            else:
                begin()

        disk._begin = begin

    async def _contend(self, node, name, lock):
        self.locks[node, name] = lock
        while True:
            async with lock:
                assert not lock.held or self.holder(name) is None, f"two holders of {name}"
                self.grants.append((node, now()))
                self.granted_at[name] = now()
                self._working[node, name] = self.processes[node].pid
                if await lock.wait_lost(self.hold):
                    self.losses.append((node, now()))
                    self.lost_at[name] = now()
                del self._working[node, name]

    async def _register(self, node, shared):
        while True:
            await shared.set(f"service/{node}", b"", None, ephemeral=True, lock=False)
            assert await shared.wait_keys_lost() == {f"service/{node}"}
            assert f"service/{node}" not in shared._machine.ephemeral.get(shared._core._owner, ()), "a false alarm"
            self.lost_keys.append((node, now()))

    async def check_registry(self):
        """Check that all processes are registered, which they are only if they were told of every loss."""
        await self.cluster.wait_until(self.is_ready)
        await asyncio.sleep(2)
        for node, shared in self.shared.items():
            assert f"service/{node}" in shared._machine.ephemeral.get(shared._core._owner, ()), "a key has vanished untold"

    def check_holders(self):
        for name in self.graces:
            assert sum(self._is_working(node, name) for node in self.replicas) <= 1, f"two holders of {name}"

    def _is_working(self, node, name):
        """A paused process counts too. It stands for a blocked event loop, in which the holder still tests ``held``."""
        process = self.processes[node]
        is_inside = process.running and self._working.get((node, name)) == process.pid
        return is_inside and self.locks[node, name].held
