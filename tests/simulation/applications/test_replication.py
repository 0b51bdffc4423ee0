"""The lock and the dictionary through their public classes, on the real ring and under drawn faults.

Each test also runs with a planted defect, which it must find.
"""

import asyncio
import math
from contextlib import suppress
from functools import partial
from itertools import count

import pytest

from corosyncsim import simulate
from corosyncsim.applications.faults import KINDS
from corosyncsim.applications.host import SimulatedDisk
from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, NotApplied, OutcomeUnknown
from libcpg.replication.leases.holder import Lease, Term
from libcpg.replication.state.lock_table import LockTable

SEEDS = [1, *(pytest.param(seed, marks=pytest.mark.extensive) for seed in range(2, 7))]


def dictionary():
    return AsyncReplicatedDictionary("group", [1, 2, 3], create=True, state_directory="/var/lib/group")


async def contend(make, kinds=KINDS):
    """Return the tokens in the order of their grants."""

    async def contender(node):
        async with dictionary() as shared:
            lock = locks[node] = AsyncLock(shared, "job")
            while True:
                async with lock as token:
                    holders = [each.node for each in cluster.processes if each.running and not each.paused and holds(each)]
                    assert set(holders) <= {node}, "two holders"
                    assert token > max(tokens, default=0), "a token has not risen"
                    tokens.append(token)
                    working[node] = cluster.processes[node - 1].pid
                    await lock.wait_lost(10)
                    del working[node]

    def holds(process):
        return working.get(process.node) == process.pid and locks[process.node].held

    cluster, locks, working, tokens = make(3), {}, {}, []
    for node in cluster.nodes:
        cluster.spawn(node, contender, node)
    await cluster.wait_until(lambda: tokens)
    await cluster.random_faults(40, kinds)
    granted = len(tokens)
    await cluster.wait_until(lambda: len(tokens) > granted)
    return tokens


async def write(make):
    """Write through faults and a power failure of all hosts, and then read."""

    async def writer(node):
        async with dictionary() as shared:
            while not reading:
                key = f"key {next(numbers)}"
                with suppress(NotApplied, OutcomeUnknown):
                    await shared.set(key, b"")
                    confirmed.append(key)
                await asyncio.sleep(0.5)
            found[node] = await shared.items(timeout=None)
            await asyncio.Event().wait()

    cluster, numbers, confirmed, found, reading = make(3), count(), [], {}, False
    for node in cluster.nodes:
        cluster.spawn(node, writer, node)
    await cluster.wait_until(lambda: confirmed)
    await cluster.random_faults(30)
    before = len(confirmed)
    await cluster.wait_until(lambda: len(confirmed) > before)
    for node in cluster.nodes.values():
        node.host_down()
    reading = True
    for process in cluster.processes:
        cluster.nodes[process.node].start()
        process.restart()
    await cluster.wait_until(lambda: len(found) == 3)
    assert [key for key in confirmed if any(key not in items for items in found.values())] == [], "a confirmed write is lost"
    return confirmed


def first_failure(test):
    for seed in range(1, 11):
        simulate(test, seed=seed)


@pytest.mark.parametrize("seed", SEEDS)
def test_tokens_rise_and_holders_never_overlap(seed):
    assert len(simulate(contend, seed=seed)) > 1


@pytest.mark.parametrize("seed", SEEDS)
def test_no_confirmed_write_is_lost(seed):
    assert len(simulate(write, seed=seed)) > 10


@pytest.mark.extensive
@pytest.mark.pure
def test_finds_a_token_that_is_reused_after_a_release(monkeypatch):
    def thrifty(self, owner, number, release=LockTable.release):
        self.token -= self.holds(owner, number)
        release(self, owner, number)

    monkeypatch.setattr(LockTable, "release", thrifty)
    with pytest.raises(AssertionError, match="a token has not risen"):
        first_failure(contend)


@pytest.mark.extensive
def test_finds_a_holder_that_ignores_its_isolation(monkeypatch):
    monkeypatch.setattr(Term, "valid_until", lambda self, grace: math.inf)
    monkeypatch.setattr(Lease, "void", lambda self, node: None)
    with pytest.raises(AssertionError, match="two holders"):
        first_failure(partial(contend, kinds=["partition"]))


@pytest.mark.extensive
def test_finds_entries_that_are_not_synced(monkeypatch):
    def careless(self, record, done, write=SimulatedDisk.__call__):
        write(self, record._replace(needs_sync=record.snapshot is not None or (record.needs_sync and not record.entries)), done)

    monkeypatch.setattr(SimulatedDisk, "__call__", careless)
    with pytest.raises(AssertionError, match="a confirmed write is lost"):
        first_failure(write)
