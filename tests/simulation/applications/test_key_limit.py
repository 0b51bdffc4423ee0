"""The limit on a dictionary's number of keys."""

import asyncio

import pytest

from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, CommandFailed, NotApplied
from libcpg.replication.state import dictionary as dictionary_state

pytestmark = pytest.mark.simulation


@pytest.fixture(autouse=True)
def two_keys(monkeypatch):
    monkeypatch.setattr(dictionary_state, "KEY_COUNT_LIMIT", 2)


async def test_larger_dictionary_opens_and_takes_every_write_that_adds_no_key(simulated_cluster, tmp_path, monkeypatch):
    async def fill():
        monkeypatch.setattr(dictionary_state, "KEY_COUNT_LIMIT", 3)
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=tmp_path) as shared:
            for key in "abc":
                await shared.set(key, b"")

    async def use():
        monkeypatch.setattr(dictionary_state, "KEY_COUNT_LIMIT", 2)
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


async def in_full_dictionary(cluster, use, directory=None):
    async def main():
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=directory) as shared:
            await shared.set("a", b"", lock=False)
            await shared.set("z", b"", ephemeral=True, lock=False)
            await use(shared)

    await cluster.spawn(1, main).wait()


@pytest.mark.parametrize("durable", [False, True])
async def test_full_dictionary_keeps_the_order_of_calls(simulated_cluster, tmp_path, durable):
    async def use(shared):
        calls = shared.set("refused", b""), shared.delete("a"), shared.set("b", b"1"), shared.delete("b"), shared.submit(b"bad")
        refused, *results, malformed = await asyncio.gather(*calls, return_exceptions=True)
        assert (type(refused), results, type(malformed)) == (CommandFailed, [True, None, True], CommandFailed)
        assert await shared.items() == {"z": b""}

    await in_full_dictionary(simulated_cluster(1), use, tmp_path if durable else None)


async def test_locks_and_ephemeral_keys_work_in_a_full_dictionary(simulated_cluster):
    async def use(shared):
        async with AsyncLock(shared, "job"):
            await shared.set("z", b"renewed", ephemeral=True)
            with pytest.raises(CommandFailed, match="keys: delete some"):
                await shared.set("b", b"", ephemeral=True)
            writes = asyncio.gather(shared.delete("a"), shared.set("b", b"before the release"))
            await asyncio.sleep(0)
        await writes
        assert await shared.items() == {"b": b"before the release", "z": b"renewed"}

    await in_full_dictionary(simulated_cluster(1), use)


async def test_refused_writes_share_a_round_trip(simulated_cluster):
    async def use(shared):
        before = shared._core._submissions.number
        errors = await asyncio.gather(*(shared.set(str(number), b"") for number in range(50)), return_exceptions=True)
        assert (set(map(type, errors)), shared._core._submissions.number - before) == ({CommandFailed}, 1)

    await in_full_dictionary(simulated_cluster(1), use)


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


async def test_refusals_do_not_delay_overwrites(simulated_cluster):
    async def use(shared):
        before = shared._core._submissions.number
        writes = (shared.set("a" if number % 2 else str(number), b"") for number in range(100))
        outcomes = await asyncio.gather(*writes, return_exceptions=True)
        assert (outcomes.count(None), shared._core._submissions.number - before) == (50, 2)

    await in_full_dictionary(simulated_cluster(1), use)
