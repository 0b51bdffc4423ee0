"""The factory's arguments, and what each kind of ``random_faults`` does to an application."""

import asyncio
import time
from itertools import pairwise
from math import inf, nan

import pytest

import libquorum
from corosyncsim import kernel, simulate
from libcpg.replication import AsyncReplicatedDictionary


def under(kind, main, nodes=1):
    """Run ``main`` on node 1, during 30 s of faults and 5 s more. Return the faults, its results and the cluster."""

    async def test(make):
        cluster, results = make(nodes), []
        cluster.spawn(1, main, results)
        await asyncio.sleep(1)
        faults = await cluster.random_faults(30, [kind])
        await asyncio.sleep(5)
        assert {fault.kind for fault in faults} == {kind}
        return faults, results, cluster

    return simulate(test)


async def write(spans):
    async with AsyncReplicatedDictionary("group", [1], create=True, state_directory="/state") as shared:
        while True:
            began = time.monotonic()
            await shared.set("key", b"", None)
            spans.append((began, time.monotonic()))
            await asyncio.sleep(0.2)


def during(fault, moment, margin=0.0):
    return fault.time + margin < moment < fault.time + fault.duration - margin


def test_slow_disk_delays_writes_only_while_it_lasts():
    faults, spans, _ = under("slow disk", write)
    slow = [(began, ended) for began, ended in spans[1:] if ended - began > 0.1]
    assert slow
    assert all(any(during(fault, began, -0.05) and during(fault, ended, -0.05) for fault in faults) for began, ended in slow)


def test_full_disk_confirms_nothing_and_recovers():
    faults, spans, cluster = under("full disk", write)
    assert not any(during(fault, ended, 0.02) for fault in faults for _, ended in spans)
    assert any("No space left on device" in line for line in cluster.log())
    assert spans[-1][0] > 35


async def tick(times):
    while True:
        times.append(time.monotonic())
        await asyncio.sleep(0.1)


def test_paused_host_stops_its_daemon_and_its_processes():
    faults, times, cluster = under("paused host", tick)
    gaps = [(before, after) for before, after in pairwise(times) if after - before > 0.11]
    assert [after for _, after in gaps] == pytest.approx([fault.time + fault.duration for fault in faults])
    assert sum("daemon: pauses" in line for line in cluster.log()) == len(faults)


@pytest.mark.simulation
async def test_paused_host_holds_a_new_process_and_leaves_a_paused_one(simulated_cluster):
    cluster = simulated_cluster(1)
    witness, stopped = cluster.spawn(1, tick, []), cluster.spawn(1, tick, [])
    stopped.pause()
    faults = asyncio.create_task(cluster.random_faults(20, ["paused host"]))
    await cluster.wait_until(lambda: witness.paused)
    new = cluster.spawn(1, tick, [])
    assert new.paused
    await faults
    assert (witness.paused, new.paused, stopped.paused) == (False, False, True)


@pytest.mark.simulation
async def test_lossy_port_loses_packets_only_while_it_lasts(simulated_cluster):
    cluster = simulated_cluster(2)
    await cluster.random_faults(15, ["lossy port"])
    lost = cluster.network.counters.lost
    await asyncio.sleep(3)
    assert cluster.network.counters.lost == lost > 0


@pytest.mark.simulation
@pytest.mark.parametrize("two_node", [False, True])
async def test_survivor_of_two_is_quorate_with_two_node(simulated_cluster, two_node):
    async def is_quorate():
        async with libquorum.AsyncQuorum(timeout=10) as quorum:
            return await quorum.getquorate()

    cluster = simulated_cluster(2, two_node=two_node)
    cluster.nodes[2].host_down()
    await asyncio.sleep(5)
    assert await cluster.spawn(1, is_quorate).wait() == two_node


NONSENSE = [
    *({"nodes": value} for value in (0, -1, 32, 10**12, [], [1, 1], [0, 1], [1, 32], [1.0], "3", 2.5, True, None)),
    *({"token": value} for value in (0, -1, 0.1, nan, inf, 1000_000, "1")),
    *({"delay": value} for value in (0, -1, nan, inf, "1")),
    *({name: value} for name in ("jitter", "tail_factor", "distance", "rate", "loss", "queue") for value in (-1, nan, inf)),
    {"queue": 1.5},
    {"far": (4,)},
    {"two_node": True},
]


@pytest.mark.parametrize("arguments", NONSENSE, ids=str)
def test_factory_refuses_nonsense(simulated_cluster, arguments):
    async def test(make):
        make(**arguments)

    with pytest.raises(ValueError, match=f"{next(iter(arguments))}: expected"):
        simulated_cluster(**arguments)
    with pytest.raises(ValueError, match=f"{next(iter(arguments))}: expected"):
        simulate(test)


@pytest.mark.parametrize("arguments", [{"nodes": [31, 7]}, {"nodes": range(1, 3)}, {"token": 0.13}, {"token": 3600}], ids=str)
def test_factory_accepts_the_ends_of_its_ranges(simulated_cluster, arguments):
    assert not simulated_cluster(**arguments).still_apart()


@pytest.mark.simulation
async def test_random_faults_checks_its_arguments(simulated_cluster):
    cluster = simulated_cluster(1)
    for seconds in (-1, nan, inf):
        with pytest.raises(ValueError, match="seconds: expected"):
            await cluster.random_faults(seconds)
    for lanes in (0, 1.5):
        with pytest.raises(ValueError, match="at_once: expected"):
            await cluster.random_faults(1, at_once=lanes)
    assert await cluster.random_faults(15, ["pause"], at_once=10**12)


@pytest.mark.parametrize("time_limit", [0, nan])
def test_time_limit_must_be_positive(time_limit):
    with pytest.raises(ValueError, match="time_limit: expected"):
        simulate(asyncio.sleep, time_limit=time_limit)


def test_many_timers_at_one_instant_are_not_an_endless_loop(monkeypatch):
    async def test(make):
        return len(await asyncio.gather(*(asyncio.sleep(1) for _ in range(200))))

    monkeypatch.setattr(kernel, "ACTIONS_PER_INSTANT_LIMIT", 100)
    assert simulate(test) == 200
