"""The recipes of docs/examples/recipes.py, under faults."""

import asyncio
import time
from contextlib import suppress

import pytest

from docs.examples import recipes
from libcpg import TimedOut
from libcpg.replication import AsyncReplicatedDictionary

pytestmark = [pytest.mark.extensive, pytest.mark.simulation(seeds=2)]


def run_everywhere(cluster, program):
    """Run ``program(shared, node)`` on each node, again after each timeout. Return the dictionaries by node."""

    async def main(node):
        async with AsyncReplicatedDictionary("recipes", [1, 2, 3], create=True, state_directory="/state") as shared[node]:
            while True:
                with suppress(TimedOut):
                    await program(shared[node], node)

    shared = {}
    for node in cluster.nodes:
        cluster.spawn(node, main, node)
    return shared


async def test_election_has_one_leader_whose_address_the_others_find(simulated_cluster):
    async def program(shared, node):
        async def work(token):
            terms.append((token, node))
            await asyncio.Event().wait()

        await recipes.lead(shared, b"%d" % node, work)

    cluster, terms = simulated_cluster(3), []
    shared = run_everywhere(cluster, program)
    await cluster.wait_until(lambda: terms)
    cluster.partition({terms[0][1]}, set(cluster.nodes) - {terms[0][1]})
    await cluster.wait_until(lambda: len(terms) == 2)
    cluster.heal()
    await cluster.random_faults(20)
    await asyncio.sleep(30)
    assert (sorted(terms), len(dict(terms))) == (terms, len(terms))
    assert [await cluster.spawn(node, shared[node].get, "leader").wait() for node in shared] == [b"%d" % terms[-1][1]] * 3


async def test_queue_handles_each_job_once_and_in_order(simulated_cluster):
    async def program(shared, node):
        for name in jobs[node]:  # After a restart or a timeout, it begins again.
            await recipes.enqueue(shared, name, name.encode())
            await asyncio.sleep(1)
            await recipes.dequeue(shared, lambda job: {f"done/{job.decode()}": b""})
        while await recipes.dequeue(shared, lambda job: {f"done/{job.decode()}": b""}):
            pass
        finished.add(node)
        await asyncio.Event().wait()

    async def check():
        done = {key.removeprefix("done/"): await shared[1].entry(key) for key in await shared[1].items("done/")}
        order = sorted(done, key=lambda name: done[name].revision)
        assert {node: [name for name in order if name in jobs[node]] for node in jobs} == jobs
        assert (await shared[1].get("last"), await shared[1].items("queue/")) == (b"45", {})

    cluster, finished = simulated_cluster(3), set()
    jobs = {node: [f"{node}-{number}" for number in range(15)] for node in cluster.nodes}
    shared = run_everywhere(cluster, program)
    await cluster.random_faults(20)
    await cluster.wait_until(lambda: len(finished) == 3, 120)
    await asyncio.sleep(10)
    await cluster.spawn(1, check).wait()


async def test_semaphore_fills_its_places_and_no_more(simulated_cluster):
    async def program(shared, node):
        async with recipes.semaphore(shared, "backups", 2) as held[node]:
            counts.append(sum(lock.held for lock, _ in held.values()))
            await asyncio.sleep(1.2)
        await asyncio.sleep(0.3)

    cluster, held, counts = simulated_cluster(3), {}, []
    run_everywhere(cluster, program)
    await cluster.random_faults(20, ["partition"])
    assert (max(counts), len(held)) == (2, 3)


async def test_key_expires_unless_it_is_renewed(simulated_cluster):
    async def program(shared, node):
        await recipes.delete_expired(shared)
        await asyncio.sleep(0.5)

    async def use(shared):
        for key in ("a/short", "renewed"):
            await recipes.set_for(shared, key, b"1", 3)
        await recipes.set_for(shared, "renewed", b"2", 6)
        began, seen = time.time(), []
        for seconds in (2, 5, 8):
            await asyncio.sleep(began + seconds - time.time())
            seen.append([await shared.get(key) for key in ("a/short", "renewed")])
        assert (seen, await shared.items()) == ([[b"1", b"2"], [None, b"2"], [None, None]], {})

    cluster = simulated_cluster(3)
    shared = run_everywhere(cluster, program)
    await cluster.wait_until(lambda: len(shared) == 3)
    await cluster.spawn(1, use, shared[1]).wait()
