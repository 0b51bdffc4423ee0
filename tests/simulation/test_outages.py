"""Each timer profile survives the network outage that it promises, whenever it begins."""

from dataclasses import replace

import pytest

from corosyncctl.cluster.timers import CLOUD, FAST, LINK_TIMERS, STANDARD
from corosyncd.knet.config import LinkConfig
from corosyncsim.network import Conditions
from corosyncsim.plan.options import KnetOptions
from devtools.simulator.formed import FormedCluster
from devtools.simulator.plans.sick_plans import HEAVY_LOSS
from tests.simulation.failover_scenarios import BUSY, IDLE, configurations, formed, plan
from tests.support.series import series

pytestmark = pytest.mark.extensive

OUTAGE = FAST.tolerated_seconds
MARGIN = 0.9
"""After a loss of carrier, ARP may keep the path closed for up to a second longer."""
SHORT_TOKEN = {"token": 1700, "token_coefficient": 0}
"""A short token timeout, without link timers."""
GENERATED = LinkConfig(
    LINK_TIMERS["knet_ping_interval"] / 1000, LINK_TIMERS["knet_ping_timeout"] / 1000, LINK_TIMERS["knet_pong_count"]
)
CLUSTERS = {
    "generated": {"outage": OUTAGE + MARGIN},
    "two links": {"outage": OUTAGE + MARGIN, "links": 2},
    "no link timers": {"outage": OUTAGE + MARGIN, "link": None},
    "short token": {"outage": OUTAGE + 0.5, "timers": SHORT_TOKEN, "link": None},
    "200 ms round trip": {"outage": OUTAGE + 0.3, "delay": 0.1},
    "short token with a 200 ms round trip": {"outage": OUTAGE, "timers": SHORT_TOKEN, "link": None, "delay": 0.1},
}


def evictions(seed, outage, *, phases, timers=FAST.totem, link=GENERATED, links=1, size=3, delay=0.0002, load=IDLE):
    """Cut one node off once per phase of a second. Return the memberships that lacked a node."""
    nodes = tuple(range(1, size + 1))
    scenario = plan(nodes=nodes, seed=seed, load=load, conditions=Conditions(delay=delay), **timers)
    cluster = formed(replace(scenario, knet=KnetOptions(links=links)))
    for node in cluster.nodes.values() if link else ():
        knet = node.links.knet
        knet.configure(replace(knet.config, links=dict.fromkeys(range(links), link)), node.now())
    before = {node: len(configurations(cluster, node)) for node in nodes}
    # A link that was down tolerates longer silences for 10 s, and one that fails again within the timeouts is flapping.
    calm = max(12.0, 1.2 * (cluster.parameters.token + cluster.parameters.consensus))
    for phase in range(phases):
        cluster.run(calm + phase / phases)
        cluster.partition([nodes[(seed + phase) % size]])
        cluster.run(outage)
        cluster.heal()
    cluster.run(4.0)
    assert not cluster.still_apart()
    return [members for node in nodes for members in configurations(cluster, node)[before[node] :] if members != nodes]


@pytest.mark.parametrize("seed", series(range(1, 4), 0, in_ci=1))
@pytest.mark.parametrize("name", CLUSTERS)
def test_an_outage_evicts_nobody(name, seed):
    assert evictions(seed, phases=10, **CLUSTERS[name]) == []


@pytest.mark.parametrize("size", series((5, 2, 3), 0, in_ci=1))
@pytest.mark.parametrize("profile", [STANDARD, CLOUD], ids=lambda each: each.name)
def test_the_longer_profiles_survive_their_outage(profile, size):
    assert evictions(1, profile.tolerated_seconds + MARGIN, phases=2, timers=profile.totem, link=None, size=size) == []


@pytest.mark.parametrize("cluster", [{"load": BUSY}, {"size": 16}], ids=["busy", "16 nodes"])
@pytest.mark.exhaustive
def test_an_outage_evicts_nobody_from_a_busy_or_large_ring(cluster):
    assert evictions(1, OUTAGE + MARGIN, phases=1, **cluster) == []


@pytest.mark.parametrize("seed", range(1, 5))
def test_fast_pings_do_not_keep_a_link_that_loses_most_packets(seed):
    """A ring that does not carry lossy nodes cannot form over it, and would stall for as long as it stayed up."""
    cluster = formed(replace(plan(seed=seed, stall_recovery=0), knet=KnetOptions()))
    cluster.run(12.0)
    before = len(configurations(cluster, 1))
    FormedCluster(cluster).strike(replace(HEAVY_LOSS, number=70), 3)
    cluster.run(15.0)
    assert configurations(cluster, 1)[before:] == [(1, 2)]


@pytest.mark.parametrize("seed", series(range(1, 4), 0, in_ci=1))
def test_a_paused_node_replaces_a_link_that_failed_meanwhile_in_time(seed):
    cluster = formed(replace(plan(seed=seed), knet=KnetOptions(links=2)))
    cluster.run(12.0)
    before = len(configurations(cluster, 1))
    cluster.nodes[2].pause()
    cluster.run(0.1)
    for other in (1, 3):
        cluster.networks[0].cut(2, other)
        cluster.networks[0].cut(other, 2)
    cluster.run(7.0)
    cluster.nodes[2].resume()
    cluster.run(10.0)
    assert configurations(cluster, 1)[before:] == [(1, 2, 3)]


@pytest.mark.parametrize("timers", [{}, FAST.totem], ids=["default", "fast"])
def test_links_that_time_out_in_a_shared_pause_return_before_the_consensus_timeout(timers):
    cluster = formed(replace(plan(**timers), knet=KnetOptions()))
    cluster.run(12.0)
    before = len(configurations(cluster, 1))
    for node in cluster.nodes.values():
        node.pause()
    cluster.run(30.0)
    for node in cluster.nodes.values():
        node.resume()
    cluster.run(10.0)
    assert configurations(cluster, 1)[before:] == [(1, 2, 3)]
