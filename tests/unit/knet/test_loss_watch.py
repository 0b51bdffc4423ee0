"""Which links get extra pings, and when."""

from itertools import pairwise

import pytest

from corosyncd.knet.loss_watch import PINGS, SLOWDOWN, LossWatch
from corosyncd.link_loss import Watch
from tests.support.knet_network import Network

TIMEOUTS = 8.0


def extra_pings(watch, seconds):
    """Return the host of each extra ping of node 1, while every second ping to node 2 is lost."""
    hosts, watcher, now, pinged = Network(nodes=4).nodes[1].hosts, LossWatch(), 0.0, []
    meter = hosts[2].links[0].loss
    while now < seconds:
        meter.ping(now - 0.001, TIMEOUTS)
        meter.ping(now, TIMEOUTS)
        meter.pong(now, now, TIMEOUTS)
        watcher.report(hosts, watch, TIMEOUTS, now)
        pinged += [(now, link.host) for link in watcher.due_pings(hosts, TIMEOUTS, now)]
        now = min(watcher.due, now + 0.2)
    return pinged


def test_only_a_judged_host_gets_extra_pings():
    assert extra_pings(Watch(judged=[3], references=(2, 4)), 5) == []


def test_references_share_as_many_pings_as_the_suspect_gets_in_no_fixed_order():
    hosts = [host for _, host in extra_pings(Watch(judged=[2], references=(3, 4)), 9)][: 2 * PINGS]
    assert [hosts.count(host) for host in (2, 3, 4)] == [PINGS, PINGS // 2, PINGS // 2]
    assert 0.3 < hosts[::2].count(2) / PINGS < 0.7


@pytest.mark.extensive
def test_extra_pings_back_off_without_a_verdict():
    times = [time for time, _ in extra_pings(Watch(judged=[2], references=(3,)), 3 * TIMEOUTS)]
    gaps = [round(later - earlier, 3) for earlier, later in pairwise(times)]
    assert gaps[-1] == SLOWDOWN * gaps[0]
