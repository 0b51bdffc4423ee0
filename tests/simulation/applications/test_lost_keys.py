"""An owner is told of each ephemeral key that it loses, and of no other."""

import asyncio
from functools import partial

import pytest

from libcpg import BadHandle
from libcpg.replication import AsyncReplicatedDictionary
from libcpg.replication.protocol.transfer import Sizes
from libcpg.replication.upkeep.managed_state import ManagedState

pytestmark = pytest.mark.simulation
SHORT_LOG = Sizes()._replace(log=100)


class Registry:
    """Three replicas. The one on node 3 owns the keys a and b."""

    async def start(self, make):
        self.cluster, self.shared, self.told = make(3), {}, []
        self.processes = {node: self.cluster.spawn(node, self._run, node) for node in (1, 2, 3)}
        await self.cluster.wait_until(lambda: len(self.shared) == 3 and self.shared[1]._machine.data.keys() == {"a", "b"})
        self.owner = self.shared[3]
        return self

    async def _run(self, node):
        shared = self.shared[node] = AsyncReplicatedDictionary(
            "group", [1, 2, 3], create=True, state_directory=None, on_keys_lost=self.told.append
        )
        shared._make_core = partial(shared._make_core, sizes=SHORT_LOG)
        async with shared:
            if node == 3:
                await shared.set("a", b"", ephemeral=True)
                await shared.compare_and_set("b", None, b"", ephemeral=True)
            await asyncio.Event().wait()

    def on(self, node, call):
        return self.cluster.spawn(node, call)

    async def outrun(self):
        """Write so much that an absent replica needs a snapshot."""

        async def write():
            for _ in range(20):
                await self.shared[1].set("filler", bytes(50), None)
                await asyncio.sleep(1)

        await self.on(1, write).wait()


ABSENCES = {
    "daemon stops": (lambda each: each.cluster.nodes[3].crash(), lambda each: each.cluster.nodes[3].start()),
    "cut off": (lambda each: each.cluster.partition({1, 2}, {3}), lambda each: each.cluster.heal()),
    "hangs": (lambda each: each.processes[3].pause(), lambda each: each.processes[3].resume()),
}


@pytest.fixture
def restores(monkeypatch):
    restored, restore = [], ManagedState.restore
    monkeypatch.setattr(ManagedState, "restore", lambda self, snapshot: (restored.append(self), restore(self, snapshot)))
    return restored


@pytest.mark.parametrize(
    ("absence", "snapshot"), [*((each, False) for each in ABSENCES), ("daemon stops", True), ("cut off", True)]
)
async def test_owner_is_told_on_its_return(simulated_cluster, absence, snapshot, caplog, restores):
    registry = await Registry().start(simulated_cluster)
    begin, end = ABSENCES[absence]
    restores.clear()
    begin(registry)
    await (registry.outrun() if snapshot else registry.cluster.wait_until(lambda: not registry.shared[1]._machine.data, 15))
    assert ("may delete these ephemeral keys: 'a', 'b'" in caplog.text) == (absence != "hangs")
    end(registry)
    assert await registry.owner.wait_keys_lost("b", "other") == {"b"}
    assert await registry.owner.wait_keys_lost() == {"a"}
    assert await registry.owner.wait_keys_lost(timeout=5) == set()
    assert (registry.told, registry.owner._machine.data.keys() - {"filler"}) == ([{"a", "b"}], set())
    assert "with the others: 'a', 'b'" in caplog.text
    assert restores or not snapshot


async def test_owner_is_told_on_closing(simulated_cluster):
    registry = await Registry().start(simulated_cluster)
    registry.processes[3].terminate()
    assert await registry.owner.wait_keys_lost() == {"a", "b"}
    with pytest.raises(BadHandle):
        await registry.owner.wait_keys_lost()


@pytest.mark.parametrize("argument", [5, b"a", {"a"}], ids=["timeout", "bytes", "set"])
async def test_waiting_for_something_that_is_no_key_is_refused(simulated_cluster, argument):
    registry = await Registry().start(simulated_cluster)
    with pytest.raises(TypeError, match="str"):
        await registry.owner.wait_keys_lost(argument, timeout=1)


async def test_keys_that_outlast_an_outage_are_not_reported(simulated_cluster):
    registry = await Registry().start(simulated_cluster)
    registry.cluster.partition({1}, {2}, {3})
    await asyncio.sleep(5)
    registry.processes[2].kill()
    registry.cluster.heal()
    assert await registry.owner.wait_keys_lost(timeout=10) == set()
    assert (registry.owner.status.leader, registry.owner._machine.data.keys()) == (1, {"a", "b"})


@pytest.mark.pure
async def test_own_writes_within_a_snapshot_count(simulated_cluster, restores):
    """The owner's last batch is confirmed, but it learns so only from a snapshot in which it has been expired."""
    registry = await Registry().start(simulated_cluster)
    owner = registry.owner
    deliver = owner._core._deliver
    owner._core._deliver = lambda message, now: None

    async def write():
        return await asyncio.gather(
            owner.delete("a", None),
            owner.set("c", b"", None, ephemeral=True),
            owner.compare_and_set("d", b"absent", b"", None, ephemeral=True),
        )

    writer = registry.on(3, write)
    await registry.cluster.wait_until(lambda: "c" in registry.shared[1]._machine.data)
    registry.cluster.partition({1, 2}, {3})
    await registry.outrun()
    owner._core._deliver = deliver
    restores.clear()
    registry.cluster.heal()
    assert await writer.wait() == [True, None, False]
    assert (registry.told, restores) == ([{"b", "c"}], [owner._machine])
