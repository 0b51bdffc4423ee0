"""The links of a daemon that is restarted after a crash."""

from dataclasses import replace

import pytest

from corosyncd.knet.config import KnetConfig, LinkConfig
from corosyncd.knet.knet import Knet
from corosyncd.knet.monitor import TICK
from tests.support.knet_network import Network, frame

STEP = 0.01


def restarted(link, *, wanted=4.6, delay=True):
    """Restart node 2 of two, whose peer still has its link up."""
    network = Network()
    network.run(15.0)
    network.nodes[2] = Knet(replace(network.configs[2], links={0: link}), network.now)
    if delay:
        network.nodes[2].delay_links(wanted)
    return network


def seconds_until_heard(network):
    """Return how long node 2 ignores the frames that node 1 keeps sending."""
    for step in range(1000):
        network.nodes[1].send([frame(b"token")])
        network.run(STEP)
        if network.frames[2]:
            return step * STEP
    raise AssertionError("the link did not come up")


def test_without_a_delay_the_first_frame_brings_the_link_up():
    assert seconds_until_heard(restarted(LinkConfig(0.75, 1.5), delay=False)) < TICK


@pytest.mark.parametrize(
    ("link", "wanted", "seconds"),
    [
        pytest.param(LinkConfig(0.75, 1.5), 4.6, 2.25, id="2 nodes"),
        pytest.param(LinkConfig(5.6, 11.2), 47.5, 2.25, id="32 nodes"),
        pytest.param(LinkConfig(0.2, 0.9, pong_count=1), 1.96, 1.96, id="config new"),
        pytest.param(LinkConfig(0.2, 0.9, pong_count=1), 0.0, 0.2, id="config new without Pacemaker"),
        pytest.param(LinkConfig(0.75, 1.5), 1.0, 1.5, id="heartbeat or short consensus"),
        pytest.param(LinkConfig(1.25, 2.5), 0.3, 2.25, id="long token and short heartbeat"),
        pytest.param(LinkConfig(0.125, 0.4), 0.0, 0.25, id="short token"),
    ],
)
def test_link_comes_up_on_the_first_tick_after_the_delay(link, wanted, seconds):
    network = restarted(link, wanted=wanted)
    assert seconds <= seconds_until_heard(network) <= seconds + TICK + STEP
    assert sum(f"the links stay down for {seconds} s" in notice for notice in network.notices[2]) == 1


def test_link_with_the_fastest_pings_sets_the_shortest_delay():
    links = {0: LinkConfig(1.0, 2.0), 1: LinkConfig(0.4, 0.8)}
    knet = Knet(KnetConfig(2, links, {1: {0: "10.0.0.1", 1: "10.0.1.1"}}), 0.0)
    knet.delay_links(0.0)
    assert [notice.fields["seconds"] for notice in knet.notices] == [0.8]


def test_delay_runs_from_the_first_ping_however_slow_the_startup():
    network = restarted(LinkConfig(0.75, 1.5))
    network.now += 5.0
    assert seconds_until_heard(network) >= 2.25


def test_later_outage_is_not_delayed():
    network = restarted(LinkConfig(0.75, 1.5))
    network.run(15.0)
    network.lose = lambda link, sender, receiver, packet: True
    network.run(3.0)
    assert not network.nodes[2].hosts[1].active_links
    network.lose = lambda link, sender, receiver, packet: False
    network.run(TICK + STEP)
    assert network.nodes[2].hosts[1].active_links
