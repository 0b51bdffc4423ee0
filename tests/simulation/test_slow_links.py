"""Large messages on slow, long and lossy links, on virtual time: bursts must not outlast the token or knet's pings."""

from dataclasses import replace
from statistics import median

import pytest

from corosyncd.totem.traffic.loss import FEWEST_LOSSES
from corosyncd.totem.wire import FrameType
from corosyncsim.network import Bottleneck, Conditions
from corosyncsim.plan.options import KnetOptions
from corosyncsim.run import violations_of
from tests.simulation.failover_scenarios import formed, plan

pytestmark = pytest.mark.extensive

SHORT_TIMERS = {"token": 1700, "token_coefficient": 0}
"""Slightly shorter than those of ``corosyncctl config new``."""
MEGABYTE = 1_000_000
MBIT = 1_000_000
DEEP_QUEUE = 10_000
LINKS_SETTLED = 10.0
"""Seconds after which knet no longer extends a new link's ping timeout."""


def ring(nodes=3, delay=0.0002, knet=True, **settings):
    base = plan(nodes=tuple(range(1, nodes + 1)), conditions=Conditions(delay=delay), **settings)
    cluster = formed(replace(base, knet=KnetOptions() if knet else None))
    cluster.run(LINKS_SETTLED)
    return cluster


def slow_down(cluster, rate, packets=DEEP_QUEUE):
    for node_id in cluster.nodes:
        cluster.network.egress[node_id] = Bottleneck(rate, packets)


def submit(cluster, count, size=MEGABYTE, senders=(2,)):
    return [cluster.nodes[sender].upper.submit(size) for sender in senders for _ in range(count)]


def deliver(cluster, messages):
    """Seconds until every node has delivered the messages."""
    began = cluster.kernel.now
    assert cluster.run_until(lambda: all(node.upper.delivered.issuperset(messages) for node in cluster.nodes.values()), 30.0)
    assert violations_of(cluster) == ()
    return cluster.kernel.now - began


def total(cluster, counter):
    return sum(getattr(node.core.statistics, counter) for node in cluster.nodes.values())


def disturbances(cluster):
    links_lost = sum(not change.up for change in cluster.recorder.history.links)
    return total(cluster, "operational_token_lost"), total(cluster, "mcast_retx"), links_lost


def adapt(cluster, senders=(2,)):
    """Each sender's first burst is upstream's, and may cost it the token once. Returns the disturbances so far."""
    for sender in senders:
        lost = cluster.nodes[sender].core.statistics.operational_token_lost
        deliver(cluster, submit(cluster, 1, senders=(sender,)))
        assert cluster.nodes[sender].core.statistics.operational_token_lost <= lost + 1
    assert total(cluster, "recovery_token_lost") == 0
    cluster.run(2.0)
    return disturbances(cluster)


@pytest.mark.parametrize(
    ("nodes", "rate", "packets", "settings"),
    [
        (3, 10 * MBIT, DEEP_QUEUE, {}),
        (3, 10 * MBIT, 1000, {}),
        (3, 10 * MBIT, DEEP_QUEUE, SHORT_TIMERS),
        (3, 20 * MBIT, DEEP_QUEUE, SHORT_TIMERS),
        pytest.param(11, 100 * MBIT, DEEP_QUEUE, SHORT_TIMERS, marks=pytest.mark.extensive),
    ],
)
def test_lone_sender_fills_a_slow_link_without_disturbing_the_ring(nodes, rate, packets, settings):
    cluster = ring(nodes, **settings)
    slow_down(cluster, rate, packets)
    before = adapt(cluster)
    wire_time = 3 * MEGABYTE * 8 * (nodes - 1) / rate
    assert deliver(cluster, submit(cluster, 3)) < 1.1 * wire_time
    assert disturbances(cluster) == before


def test_all_nodes_share_slow_links():
    cluster = ring(**SHORT_TIMERS)
    slow_down(cluster, 10 * MBIT)
    before = adapt(cluster, (1, 2, 3))
    deliver(cluster, submit(cluster, 1, senders=(1, 2, 3)))
    assert disturbances(cluster) == before


@pytest.mark.parametrize("receiver", [1, 3])
def test_one_slow_receiver_slows_the_sender(receiver):
    cluster = ring(**SHORT_TIMERS)
    cluster.network.ingress[receiver] = Bottleneck(5 * MBIT, DEEP_QUEUE)
    before = adapt(cluster)
    deliver(cluster, submit(cluster, 2))
    assert disturbances(cluster) == before


def test_udpu_bursts_fit_a_very_slow_link():
    cluster = ring(knet=False, **SHORT_TIMERS)
    slow_down(cluster, MBIT // 2)
    deliver(cluster, submit(cluster, 3, 100_000))
    assert disturbances(cluster) == (0, 0, 0)


@pytest.mark.parametrize(("nodes", "delay"), [(3, 0.15), (8, 0.05)])
def test_large_message_on_an_idle_long_link_leaves_in_one_visit(nodes, delay):
    """Otherwise it would take many rotations, and a node that joined meanwhile would miss it."""
    cluster = ring(nodes, delay=delay, **SHORT_TIMERS)
    assert deliver(cluster, submit(cluster, 1)) < (nodes + 3) * delay * 1.2


def test_link_that_slows_down_under_load_costs_one_token():
    cluster = ring(**SHORT_TIMERS)
    deliver(cluster, submit(cluster, 3))
    slow_down(cluster, 10 * MBIT)
    assert deliver(cluster, submit(cluster, 3)) < 10.0
    assert cluster.nodes[2].core.statistics.operational_token_lost == 1
    assert total(cluster, "recovery_token_lost") == 0


def split_pair(knet, rate):
    """Two rings of one whose knet links stay up, as they do just after a leave."""
    cluster = ring(2, knet=knet)
    slow_down(cluster, rate)
    for frame_type in FrameType:
        cluster.network.mute(1, 2, frame_type)
        cluster.network.mute(2, 1, frame_type)
    assert cluster.run_until(lambda: all(len(node.core.members) == 1 for node in cluster.nodes.values()), 30.0)
    cluster.run(1.0)
    return cluster


def seconds_to_merge(cluster, meanwhile=lambda: None):
    for frame_type in FrameType:
        cluster.network.unmute(1, 2, frame_type)
        cluster.network.unmute(2, 1, frame_type)
    began = cluster.kernel.now
    for _ in range(3000):
        if all(node.core.members == (1, 2) for node in cluster.nodes.values()):
            break
        meanwhile()
        cluster.run(0.01)
    assert violations_of(cluster) == ()
    return cluster.kernel.now - began


def test_the_backlog_of_a_ring_of_one_does_not_delay_a_merge():
    cluster = split_pair(knet=True, rate=10 * MBIT)
    messages = submit(cluster, 8)
    assert cluster.run_until(lambda: cluster.nodes[2].upper.delivered.issuperset(messages), 1.0)
    assert seconds_to_merge(cluster) < 1.0


@pytest.mark.parametrize("knet", [True, False])
def test_rings_of_one_merge_although_neither_is_ever_idle(knet):
    cluster = split_pair(knet, 1000 * MBIT)
    submit(cluster, 1, 30_000, (1, 2))
    cluster.run(0.01)
    assert seconds_to_merge(cluster, lambda: submit(cluster, 1, 30_000, (1, 2))) < 0.3


def test_retransmits_fit_a_slow_link():
    cluster = ring(**SHORT_TIMERS)
    slow_down(cluster, 10 * MBIT)
    tokens_lost, retransmits, _ = adapt(cluster)
    cluster.network.conditions = replace(cluster.network.conditions, loss=0.01)
    deliver(cluster, submit(cluster, 3))
    assert total(cluster, "mcast_retx") > retransmits
    assert total(cluster, "operational_token_lost") == tokens_lost


@pytest.mark.parametrize("sender", [1, 5])
def test_every_node_gets_a_frame_whose_copies_overflow_the_queue(sender):
    cluster = ring(5, **SHORT_TIMERS)
    slow_down(cluster, 10 * MBIT, packets=100)  # A frame has 47 packets, so only two of the four copies fit.
    assert deliver(cluster, submit(cluster, 1, 64_000, senders=(sender,))) < 10.0


def test_a_queue_that_pushes_back_loses_nothing():
    conditions = Conditions(delay=0.0002, rate=100 * MBIT, queue=100, backpressure=True)
    cluster = formed(replace(plan(nodes=(1, 2, 3, 4), conditions=conditions), knet=KnetOptions()))
    cluster.run(LINKS_SETTLED)
    deliver(cluster, submit(cluster, 1))
    assert disturbances(cluster) == (0, 0, 0)


def test_token_retransmits_stay_fast_while_every_burst_loses_its_token():
    cluster = ring(4)
    slow_down(cluster, 1000 * MBIT, packets=100)
    assert deliver(cluster, submit(cluster, 1, senders=(1, 2, 3))) < 10.0


def test_delay_is_not_mistaken_for_congestion():
    cluster = ring(delay=0.1, **SHORT_TIMERS)  # A rotation takes longer than one node's share of the token timeout.
    deliver(cluster, submit(cluster, 5))
    assert deliver(cluster, submit(cluster, 5)) < 3.0


def test_repeated_token_loss_in_recovery_is_logged():
    cluster = ring(knet=False, **SHORT_TIMERS)
    cluster.network.mute(2, 3, FrameType.ORF_TOKEN)
    cluster.run(10.0)
    assert [note for note in cluster.recorder.history.notes if note.text.startswith("warning: The token was lost 3 times")]


@pytest.mark.parametrize(("loss", "megabytes_per_second"), [(0.001, 20), (0.005, 15), (0.01, 10)])
def test_light_loss_leaves_a_long_link_its_throughput(loss, megabytes_per_second):
    def rate(seed):
        cluster = ring(delay=0.007, seed=seed)
        cluster.network.conditions = replace(cluster.network.conditions, loss=loss)
        deliver(cluster, submit(cluster, 50, 100_000))  # The frame size adapts.
        return 10 / deliver(cluster, submit(cluster, 100, 100_000))

    assert median(map(rate, range(1, 4))) > megabytes_per_second  # One run varies by a factor of four.


def test_sender_shrinks_its_frames_when_another_node_retransmits_them():
    cluster = ring(knet=False, netmtu=9000)
    cluster.network.limit_size(2, 3, 4000)  # Node 3's requests reach node 1 first.
    deliver(cluster, submit(cluster, 1, 200_000))
    sender = cluster.nodes[2].core.statistics
    before = sender.mcast_tx
    deliver(cluster, submit(cluster, 1, 8000))
    assert sender.mcast_retx < FEWEST_LOSSES
    assert sender.mcast_tx - before > 1
