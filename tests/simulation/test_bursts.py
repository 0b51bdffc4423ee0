"""Large frames through shallow queues, policers and shrinking paths, on knet with the default timers and votes."""

from dataclasses import replace

import pytest

from corosyncsim.network import Bottleneck
from corosyncsim.run import violations_of
from devtools.simulator.formed import FormedCluster
from devtools.simulator.plans.sick_plans import BLACKHOLE

pytestmark = pytest.mark.extensive


class Policer(Bottleneck):
    """A token bucket of ``burst`` packets, without a queue."""

    def __init__(self, per_second, burst):
        self.per_second, self.burst, self.left, self.filled_at = per_second, burst, burst, 0.0

    def enqueue(self, size, segment_size, now):
        self.left, self.filled_at = min(self.burst, self.left + (now - self.filled_at) * self.per_second), now
        size = min(size, int(self.left) * segment_size)
        self.left -= -(-size // segment_size)
        return size, now


def formed(nodes=3, seed=1, **settings):
    return FormedCluster.bare(nodes, settings, knet=True, seed=seed).cluster


def transfer(cluster, size, count=1, senders=(2,)):
    """The longest time in which a node delivers none of the messages. The ring must not change."""
    rings, waits = cluster.ring_ids(), []
    messages = {cluster.nodes[sender].upper.submit(size) for sender in senders for _ in range(count)}

    def fewest():
        return min(len(messages & node.upper.delivered) for node in cluster.nodes.values())

    for delivered in range(len(messages)):
        began = cluster.kernel.now
        assert cluster.run_until(lambda delivered=delivered: fewest() > delivered, 20.0)
        waits.append(cluster.kernel.now - began)
    assert cluster.ring_ids() == rings
    assert violations_of(cluster) == ()
    return max(waits)


@pytest.mark.parametrize(("side", "node"), [("ingress", 1), ("ingress", 3), ("egress", 2)])
@pytest.mark.parametrize(
    ("kind", "rate", "packets"),
    [(Bottleneck, 100e6, 21), (Bottleneck, 1e9, 10), (Bottleneck, 20e6, 8), (Policer, 8000, 30), (Policer, 1500, 10)],
)
@pytest.mark.parametrize("count", [1, 8])
def test_large_messages_pass_a_port_that_drops_the_tail_of_each_burst(side, node, kind, rate, packets, count):
    cluster = formed()
    getattr(cluster.network, side)[node] = kind(rate, packets)
    assert transfer(cluster, 130_000, count) < 2.0
    assert cluster.network.counters.overflowed


def test_probes_that_a_policer_drops_do_not_shrink_the_packets():
    cluster = formed()
    cluster.network.ingress[3] = Policer(300, 10)
    assert transfer(cluster, 130_000) < 3.0


def test_long_ring_skips_the_attempts_that_are_shorter_than_a_rotation():
    cluster = formed()
    cluster.network.conditions = replace(cluster.network.conditions, delay=0.06)
    transfer(cluster, 100)
    cluster.run(5.0)
    cluster.network.ingress[3] = Bottleneck(10e6, 10)
    assert transfer(cluster, 130_000, 4) < 7.0


@pytest.mark.parametrize("seed", range(1, 6))
def test_spacing_does_not_slow_large_messages_under_heavy_random_loss(seed):
    cluster = formed(seed=seed)
    cluster.network.conditions = replace(cluster.network.conditions, loss=0.25)
    assert transfer(cluster, 130_000, senders=(1, 2, 3)) < 1.0


@pytest.mark.exhaustive
def test_spacing_on_every_member_of_a_large_ring_keeps_the_token():
    cluster = formed(31, token=1800, token_coefficient=0, seqno_unchanged_const=20)
    for node in cluster.nodes:
        cluster.network.ingress[node] = Bottleneck(100e6, 21)
    assert transfer(cluster, 40_000, senders=(2, 12, 22)) < 1.8


def test_frame_that_spacing_cannot_help_slows_the_others_only_briefly():
    cluster = formed(fail_recv_const=100_000)
    FormedCluster(cluster).strike(BLACKHOLE, 3)
    client, began = cluster.nodes[2].upper, cluster.kernel.now
    for size in (60_000, *[100] * 10):
        message = client.submit(size)
        assert cluster.run_until(lambda message=message: message in client.delivered, 1.0)
    assert cluster.kernel.now - began < 1.5


def narrow(cluster, mtu):
    for other in (1, 2):
        cluster.network.limit_size(other, 3, mtu - 28)
        cluster.network.limit_size(3, other, mtu - 28)


def test_smaller_packets_do_not_wait_for_a_whole_token_hold():
    cluster = formed()
    narrow(cluster, 900)
    assert transfer(cluster, 20_000) < cluster.parameters.hold


@pytest.mark.parametrize("seconds", range(2, 80, 6))
def test_packets_shrink_at_any_point_of_a_search_for_the_path_mtu(seconds):
    cluster = formed()
    narrow(cluster, 1450)
    transfer(cluster, 20_000)
    cluster.run(seconds)
    narrow(cluster, 900)
    assert transfer(cluster, 20_000) < 2.0
