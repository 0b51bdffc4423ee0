"""What the nodes of an idle ring measure for the operator. With knet, votequorum and the standard timers."""

from dataclasses import replace

import pytest

from corosyncd.ping_loss import REPORTED_SHARE
from corosyncsim.cluster import Cluster
from corosyncsim.plan.faults import IDLE, Plan
from corosyncsim.plan.options import KnetOptions, Options
from devtools.simulator.formed import FormedCluster
from devtools.simulator.plans.directed_plans import LAN
from devtools.simulator.plans.sick_plans import CLEAN_RESTART, CRASH, HEAVY_LOSS, OUTAGE, PAUSE

pytestmark = pytest.mark.extensive


def idle_ring(nodes=3, links=1, loss=0.0):
    timers, conditions = {"token": 3650, "token_coefficient": 0}, replace(LAN, loss=loss, arp=True)
    plan = Plan(1, tuple(range(1, nodes + 1)), timers, conditions, IDLE, False, (), 0.0, Options(), knet=KnetOptions(links))
    return FormedCluster.started(Cluster(plan, frames=False, checks_packets=False))


def reported(formed):
    """Return the observer, the peer and the number of each link whose loss would be reported now."""
    return {
        (node_id, link.host, link.number)
        for node_id, node in formed.cluster.nodes.items()
        for host in (node.links.knet.hosts.values() if node.links else ())
        for link in host.links.values()
        if link.loss.rate.share(node.now()) >= REPORTED_SHARE
    }


def ever_reported(formed, seconds):
    found = set()
    for _ in range(seconds // 2):
        formed.cluster.run(2)
        found |= reported(formed)
    return found


@pytest.mark.parametrize(("nodes", "links", "percent", "seconds"), [(3, 1, 8, 100), (2, 1, 8, 100), (2, 2, 3, 300)])
def test_loss_is_reported_at_both_ends_until_the_repair(nodes, links, percent, seconds):
    formed, link = idle_ring(nodes, links), links - 1
    formed.strike(replace(HEAVY_LOSS, number=percent, link=link), 2)
    formed.cluster.run(seconds)
    assert reported(formed) == {each for peer in formed.cluster.nodes.keys() - {2} for each in ((2, peer, link), (peer, 2, link))}
    assert formed.heal() < 1
    formed.cluster.run(180)
    assert reported(formed) == set()


@pytest.mark.parametrize(
    ("fault", "seconds"), [(CLEAN_RESTART, 3), (CRASH, 20), (PAUSE, 5), (OUTAGE, 6), (OUTAGE, 30)], ids=lambda each: str(each)
)
def test_one_interruption_is_not_reported(fault, seconds):
    formed = idle_ring()
    formed.strike(replace(fault, duration=seconds), 2)
    assert ever_reported(formed, seconds + 20) == set()


@pytest.mark.exhaustive
@pytest.mark.timeout(3600)
def test_a_day_at_a_tenth_of_a_percent_is_not_reported():
    assert ever_reported(idle_ring(2, loss=0.001), 86_400) == set()
