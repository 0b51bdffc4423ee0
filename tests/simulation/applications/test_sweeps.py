"""Locks and ephemeral keys under drawn faults, with the default timers. ``--corosyncsim-seeds`` widens the sweeps."""

import asyncio

import pytest

from corosyncsim import simulate
from devtools.replication.holders import STANDARD, Service
from libcpg.replication.leases.exchange import Leases
from libcpg.replication.upkeep.lost_keys import LostKeys

pytestmark = pytest.mark.extensive


async def ordinary_day(make):
    """One daemon restart or host loss after the other, each once the previous one is over."""
    cluster = make(3, token=STANDARD)
    random = cluster.random
    service = await Service(cluster).start(*random.sample([1, 2, 3], 3))
    for node in random.sample([1, 2, 3], 2):
        service.losses.clear()
        service.lost_keys.clear()
        if random.random() < 0.4:
            cluster.nodes[node].leave()
        else:
            cluster.nodes[node].host_down()
            await asyncio.sleep(random.uniform(1, 12))
            cluster.nodes[node].start()
            await asyncio.sleep(0.5)
            await cluster.wait_until(lambda: not cluster.still_apart())
            service.processes[node].restart()
        await asyncio.sleep(1)
        await service.check_registry()
        assert {each for each, _ in service.losses + service.lost_keys} <= {node}, "a bystander has lost its lock or key"


async def any_faults(make, kinds=None):
    cluster = make(3, token=STANDARD)
    service = await Service(cluster, hold=cluster.random.choice((None, 4))).start(*cluster.random.sample([1, 2, 3], 3))
    await cluster.random_faults(30, *[kinds] if kinds else [])
    await asyncio.sleep(1)
    await cluster.wait_until(lambda: not cluster.still_apart())
    await service.check_registry()


@pytest.mark.simulation(seeds=5)
async def test_untouched_nodes_keep_their_locks_and_keys(simulated_cluster):
    await ordinary_day(simulated_cluster)


@pytest.mark.simulation(seeds=5)
async def test_holders_never_overlap_and_no_key_vanishes_untold(simulated_cluster):
    await any_faults(simulated_cluster)


@pytest.mark.parametrize(
    ("defect", "test", "finding"),
    [
        ((Leases, "set_timers", lambda *_: None), ordinary_day, "a bystander has lost"),
        ((Leases, "has_lapsed", lambda *_: True), lambda make: any_faults(make, ["partition"]), "two holders"),
        ((LostKeys, "add", lambda *_: None), ordinary_day, "vanished untold"),
    ],
    ids=["no lease", "broken promise", "silence"],
)
def test_sweeps_find_planted_defects(monkeypatch, defect, test, finding):
    monkeypatch.setattr(*defect)
    with pytest.raises((AssertionError, ExceptionGroup)) as raised:
        list(map(lambda seed: simulate(test, seed=seed), range(1, 60)))  # noqa: C417
    assert finding in repr(raised.value)
