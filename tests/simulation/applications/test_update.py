"""``update`` changes several keys in one step, and ``items`` reads a page."""

import asyncio

import pytest

from corosyncsim import simulate
from devtools.replication.bank import transfers
from devtools.replication.previous import previous
from libcpg import BadOperation, InvalidParameter, NameTooLong, QueueFull, TooBig, replication
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, CommandFailed, Entry, LockLost, watch
from libcpg.replication.state import dictionary as state
from libcpg.replication.state import sorted_items

simulation = pytest.mark.simulation


async def alone(make, use):
    async def main():
        async with AsyncReplicatedDictionary("group", [1], create=True, state_directory=None) as shared:
            await shared.update({"a": b"1", "b": b""}, lock=False)
            await use(shared)

    await make(1).spawn(1, main).wait()


@simulation
async def test_writes_are_applied_only_if_every_condition_holds(simulated_cluster):
    async def use(shared):
        revision, writes = (await shared.entry("a")).revision, {"a": None, "c": b"", "absent": None}
        for expected in ({"a": b"2"}, {"a": None}, {"b": None}, {"c": b""}, {"a": revision + 1}, {"a": 0}, {"c": revision}):
            assert await shared.update(writes, expected={"z": None, **expected}) is False
        assert await shared.items() == {"a": b"1", "b": b""}
        assert await shared.update({}, expected={"a": b"1"}) is True
        assert await shared.update(writes, expected={"a": revision, "b": b"", "c": None, "d": 0}) is True
        assert await shared.items() == {"b": b"", "c": b""}

    await alone(simulated_cluster, use)


@simulation
async def test_bad_or_excessive_update_changes_nothing(simulated_cluster, monkeypatch):
    async def use(shared):
        for error, writes, expected in [
            (TypeError, {"c": "text"}, {}),
            (TypeError, {1: b""}, {}),
            (TypeError, {}, {"a": True}),
            (TypeError, {}, []),
            (InvalidParameter, {}, {"a": -1}),
            (NameTooLong, {"c" * 5000: b""}, {}),
            (TooBig, {"c": bytes(300_000), "d": bytes(300_000)}, {}),
            (CommandFailed, {"c": bytes(1000)}, {}),
            (CommandFailed, {"c": b"", "d": b""}, {}),
        ]:
            with pytest.raises(error):
                await shared.update({"a": b"2", **writes}, expected=expected)
        assert await shared.items() == {"a": b"1", "b": b""}
        assert await shared.update({"a": bytes(900)})
        assert await shared.update({"c": bytes(900), "d": b"", "a": None}), "only the final size and count matter"

    monkeypatch.setattr(state, "DICTIONARY_LIMIT", 1000)
    monkeypatch.setattr(state, "KEY_COUNT_LIMIT", 3)
    await alone(simulated_cluster, use)


@simulation
async def test_update_takes_a_lock_and_ephemeral_keys(simulated_cluster):
    async def use(shared):
        async with AsyncLock(shared, "job") as token:
            assert await shared.update({"a": b"own", "b": None}, ephemeral=True)
        with pytest.raises(LockLost):
            await shared.update({"a": None}, lock=token)
        with pytest.raises(BadOperation):
            await shared.update({"a": None})
        assert await shared.entry("a") == Entry(b"own", 3, 1)

    await alone(simulated_cluster, use)


@simulation
async def test_watch_gets_all_of_an_update_or_none(simulated_cluster, monkeypatch):
    async def use(shared):
        changes = await shared.watch("a")
        await shared.update({"a": None, "a/1": b"1", "b": b"other"})
        assert await changes.next_changes() == [("a", None, b"1", 3), ("a/1", b"1", None, 4)]
        assert await changes.next_changes(0) == []
        await shared.update({"a/2": b"fits", "a/3": bytes(1000)})
        with pytest.raises(QueueFull):
            await changes.next_changes()

    monkeypatch.setattr(watch, "WATCH_LIMIT", 1000)
    await alone(simulated_cluster, use)


@simulation
async def test_pages_are_the_slices_of_a_prefix(simulated_cluster, monkeypatch):
    async def use(shared):
        await shared.update({f"{prefix}{number}": b"" for prefix in ("p", "q/", "q/1\0", "r") for number in range(7)})
        for prefix in ("", "q/", "q/1", "s"):
            whole = list(await shared.items(prefix))
            for after in (None, "", "p", "q/", "q/1", "q/15", "q/6", "z"):
                for limit in (None, 0, 1, 4, 5, 100):
                    expected = [key for key in whole if after is None or key > after][:limit]
                    assert list(await shared.items(prefix, limit=limit, after=after, local=True)) == expected
        for error, options in ((InvalidParameter, {"limit": -1}), (TypeError, {"after": b"q"})):
            with pytest.raises(error):
                await shared.items(**options)

    monkeypatch.setattr(sorted_items, "PAGE_KEYS", 4)
    await alone(simulated_cluster, use)


@pytest.mark.extensive
@simulation(seeds=3)
async def test_transfers_keep_their_sum(simulated_cluster):
    await transfers(simulated_cluster)


def publishes_half(self, publish=watch.Subscription._publish):
    rest = self._staged[1:]
    del self._staged[1:]
    publish(self)
    self._staged = rest


def applies_half(self, expected, writes, owner, update=state.DictionaryState._update):
    return update(self, expected, dict(list(writes.items())[len(writes) == 2 :]), owner)


@pytest.mark.extensive
@pytest.mark.pure
@pytest.mark.parametrize(
    ("defect", "finding"),
    [
        ((watch.Subscription, "_publish", publishes_half), "a cache"),
        ((state.DictionaryState, "_update", applies_half), ""),
    ],
    ids=["half in a watch", "half applied"],
)
def test_transfers_find_planted_defects(monkeypatch, defect, finding):
    monkeypatch.setattr(*defect)
    with pytest.raises((AssertionError, ExceptionGroup)) as raised:
        simulate(transfers, seed=1)
    assert f"the sum has changed in {finding}" in repr(raised.value)


@simulation
async def test_watch_drains_a_backlog_in_a_busy_loop(simulated_cluster):
    async def use(shared):
        async def busy():
            for _ in range(1000):
                turns.append(await asyncio.sleep(0))

        changes, turns = await shared.watch("price/"), []
        await shared.update({f"price/{number}": b"" for number in range(500)})
        other = asyncio.create_task(busy())
        assert all([await changes.next_change() for _ in range(500)])
        assert len(turns) < 5
        other.cancel()

    await alone(simulated_cluster, use)


@pytest.mark.extensive
@simulation
async def test_replica_of_2_0_0_under_a_leader_of_3_0_0_does_not_skip_an_update(simulated_cluster):
    """Today's replica refuses that one, but the leader still passes it every entry."""

    async def run(node):
        library = libraries[node]
        async with library.AsyncReplicatedDictionary("group", [1, 2, 3], create=True, state_directory=None) as shared[node]:
            await shared[node].wait_ready(None)
            ready.add(node)
            await asyncio.Event().wait()

    cluster, shared, ready = simulated_cluster(3), {}, set()
    libraries = {1: previous("3.0.0"), 2: previous("3.0.0"), 3: previous("2.0.0")}
    processes = {node: cluster.spawn(node, run, node) for node in cluster.nodes}
    await cluster.wait_until(lambda: len(ready) == 3)
    libraries[2] = replication
    processes[2].restart()
    await asyncio.sleep(5)
    assert shared[2].status.leader == 1
    assert await cluster.spawn(2, shared[2].update, {"a": b"1", "b": b"1"}).wait()
    await asyncio.sleep(5)
    assert await cluster.spawn(3, shared[3].items).wait() == {"a": b"1", "b": b"1"}
