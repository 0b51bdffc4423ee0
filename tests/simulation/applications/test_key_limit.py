"""The limit on a dictionary's number of keys."""

import asyncio

import pytest

from libcpg.replication import AsyncReplicatedDictionary, CommandFailed, NotApplied, dictionary_state
from libcpg.replication.dictionary_state import write_command

pytestmark = pytest.mark.simulation


@pytest.fixture(autouse=True)
def two_keys(monkeypatch):
    monkeypatch.setattr(dictionary_state, "KEY_COUNT_LIMIT", 2)


async def test_larger_dictionary_opens_and_takes_every_write_that_adds_no_key(simulated_cluster, tmp_path):
    async def fill():
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=tmp_path) as shared:
            for key in "abc":
                await shared.submit(write_command(key, b""))  # As version 1.3.0 does.

    async def use():
        async with AsyncReplicatedDictionary("group", [1], state_directory=tmp_path) as shared:
            for adding in (shared.set("d", b""), shared.compare_and_set("d", None, b""), shared.replace("d", 0, b"")):
                with pytest.raises(CommandFailed, match="keys: delete some"):
                    await adding
            await shared.set("a", b"1")
            assert not await shared.compare_and_set("a", None, b"2")
            assert not await shared.compare_and_set("d", b"1", b"2")
            assert not await shared.replace("d", 1, b"2")
            assert await shared.delete("b")
            assert await shared.replace("c", (await shared.entry("c")).revision, None)
            await shared.set("d", b"")
            assert await shared.items() == {"a": b"1", "d": b""}

    cluster = simulated_cluster(1)
    for program in (fill, use):
        await cluster.spawn(1, program).wait()


async def test_stale_replica_refuses_nothing(simulated_cluster):
    async def run(node):
        async with AsyncReplicatedDictionary("group", [1, 2, 3], create=True, state_directory=None) as shared[node]:
            await asyncio.Event().wait()

    async def fill():
        for key in "ab":
            await shared[3].set(key, b"", None)

    cluster, shared = simulated_cluster(3), {}
    for node in (1, 2, 3):
        cluster.spawn(node, run, node)
    await cluster.wait_until(lambda: len(shared) == 3)
    await cluster.spawn(3, fill).wait()
    cluster.partition({1, 2}, {3})
    await cluster.spawn(1, shared[1].delete, "a", None).wait()

    async def add():
        with pytest.raises(NotApplied):
            await shared[3].set("c", b"", 1)
        cluster.heal()
        await shared[3].set("c", b"", None)

    await cluster.spawn(3, add).wait()
