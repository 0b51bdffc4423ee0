"""Recovery from packet loss and black holes on knet with the default timeouts, on virtual time."""

from dataclasses import replace

import pytest

from corosyncd.totem.events import GatherReason
from corosyncd.totem.protections.quarantine.detectors.stall import StallDetector
from corosyncd.totem.protections.view import Regather
from corosyncsim.plan.options import KnetOptions
from corosyncsim.run import violations_of
from tests.simulation.failover_scenarios import NODES, configurations, formed, plan

pytestmark = pytest.mark.extensive


def ring(links=1, interface_mtu=1500, **settings):
    return formed(replace(plan(**settings), knet=KnetOptions(links=links, interface_mtu=interface_mtu)))


def lose(network, share):
    network.conditions = replace(network.conditions, loss=share)


def transfer(cluster, size, count=1, sender=2):
    """Seconds until every node has delivered the messages."""
    began, rings = cluster.kernel.now, cluster.ring_ids()
    last = [cluster.nodes[sender].upper.submit(size) for _ in range(count)][-1]
    assert cluster.run_until(lambda: all(last in node.upper.delivered for node in cluster.nodes.values()), 20.0)
    assert cluster.ring_ids() == rings
    return cluster.kernel.now - began


def slowest_small_message(cluster):
    times = []
    for turn in range(60):
        times.append(transfer(cluster, 100, sender=NODES[turn % 3]))
        cluster.run(0.1)
    return max(times)


def test_lost_tokens_and_hold_cancels_cost_milliseconds():
    cluster = ring()
    lose(cluster.network, 0.03)
    assert slowest_small_message(cluster) < 0.1


def test_configured_retransmit_timer_is_honoured():
    cluster = ring(token_retransmit=500)
    lose(cluster.network, 0.03)
    assert slowest_small_message(cluster) > 0.3


def test_idle_ring_without_loss_retransmits_nothing():
    cluster = ring()
    transfer(cluster, 100)
    cluster.run(1.0)
    before = [dict(node.core.statistics.dropped) for node in cluster.nodes.values()]
    slowest_small_message(cluster)
    assert [node.core.statistics.dropped for node in cluster.nodes.values()] == before


@pytest.mark.parametrize("share", [0.05, 0.08])
def test_large_messages_pass_heavy_loss_and_the_mtu_is_not_blamed(share):
    cluster = ring()
    lose(cluster.network, share)
    assert transfer(cluster, 100_000, 40) < 2.0
    assert violations_of(cluster) == ()
    assert not [note for note in cluster.recorder.history.notes if "MTU" in note.text]


@pytest.mark.pure
def test_false_eviction_by_stall_recovery_is_caught(monkeypatch):
    def evict_after_four_visits(self, view, visit, now):
        laggard = tuple({visit.leaving.aru_addr} & visit.members - {view.node_id})
        evicts = laggard and visit.aru_count >= 4 and self._quarantine.can_spare(laggard, visit.members)
        return Regather(GatherReason.STANDSTILL, laggard) if evicts else None

    monkeypatch.setattr(StallDetector, "_check_laggard", evict_after_four_visits)
    cluster = ring()
    before = len(configurations(cluster, 2))
    lose(cluster.network, 0.05)
    with pytest.raises(AssertionError):
        transfer(cluster, 100_000, 40)
    assert set(configurations(cluster, 2)[before:]) - {NODES}


def test_lost_pings_take_no_link_down():
    cluster = ring()
    lose(cluster.network, 0.05)
    cluster.run(60.0)
    assert all(change.up for change in cluster.recorder.history.links)


def test_frames_grow_again_when_the_loss_ends():
    cluster = ring()
    lose(cluster.network, 0.05)
    transfer(cluster, 100_000, 5)
    lose(cluster.network, 0.0)
    slowest_small_message(cluster)
    transfer(cluster, 500_000)  # Opens the byte budget, which also limits frames.
    statistics = cluster.nodes[2].core.statistics
    before = statistics.mcast_tx
    transfer(cluster, 60_000)
    assert statistics.mcast_tx == before + 1


def test_path_mtu_is_probed_as_soon_as_large_frames_stall():
    cluster = ring(interface_mtu=9000)
    for other in (1, 2):
        cluster.network.limit_size(other, 3, 1472)
        cluster.network.limit_size(3, other, 1472)
    assert transfer(cluster, 20_000) < 3.0


def test_traffic_leaves_a_lossy_link_and_returns_after_the_hold_down():
    cluster = ring(links=2)

    def carriers():
        return {host.active_links[0].number for node in cluster.nodes.values() for host in node.links.knet.hosts.values()}

    lose(cluster.network, 0.2)
    began = cluster.kernel.now
    while cluster.kernel.now < began + 4.0:
        transfer(cluster, 100)
        cluster.run(0.1)
    assert carriers() == {1}
    assert not cluster.run_until(lambda: carriers() != {1}, 100.0)
    lose(cluster.network, 0.0)
    assert cluster.run_until(lambda: carriers() == {0}, 35.0)
