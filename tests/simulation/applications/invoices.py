"""The first example of docs/howto/testing.md, with its mistake. test_plugin.py runs it, and its fix."""

import asyncio
from contextlib import suppress

import pytest

from libcpg.replication import AsyncLock, AsyncReplicatedDictionary, LockLost


async def issue_invoices(issued):
    async with AsyncReplicatedDictionary("billing", [1, 2, 3], create=True, state_directory="/var/lib/billing") as billing:
        lock = AsyncLock(billing, "invoices")
        while True:
            with suppress(LockLost):
                async with lock:
                    number = len(issued) + 1
                    await asyncio.sleep(1)  # Render the invoice.
                    issued.append(number)


@pytest.mark.simulation(seeds=10)
async def test_numbers_are_unique(simulated_cluster):
    cluster = simulated_cluster(3)
    issued = []
    for node in cluster.nodes:
        cluster.spawn(node, issue_invoices, issued)
    await cluster.random_faults(30)
    assert issued
    assert len(set(issued)) == len(issued)
