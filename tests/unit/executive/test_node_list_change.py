"""When a node stops exchanging packets with a member that a reload has removed."""

from math import inf

import pytest

from corosyncd.executive.node_list_change import CHECK_PERIOD, REMOVAL_FRACTION, NodeListChange
from tests.support.totem_cluster import addresses
from tests.unit.totem.scripted_peers import Local

ALL, REST = (1, 2, 3), (1, 2)


class Removal:
    """Node 2 has just reloaded a node list without node 3, which is still a member."""

    def __init__(self):
        self.local, self.peers = Local(ALL, ALL), []
        self.change = NodeListChange(self.local.ring, listed(ALL), self.peers.append, lambda _nodes: True)
        self.change.replace(listed(REST), self.local.now)

    def peers_after(self, seconds):
        self.change.handle_timer(self.local.now + seconds)
        return tuple(self.peers[-1])


def listed(nodes):
    return addresses({node: node for node in nodes})


def test_a_removed_member_is_cut_off_after_half_a_token_timeout():
    removal = Removal()
    deadline = REMOVAL_FRACTION * removal.local.ring.config.token
    assert removal.peers_after(deadline - CHECK_PERIOD) == ALL
    assert removal.change.due == pytest.approx(removal.local.now + deadline)
    assert removal.peers_after(deadline) == REST
    assert removal.change.due == inf


def test_a_removed_member_is_cut_off_once_it_has_left():
    removal = Removal()
    removal.local.install(REST)
    assert removal.peers_after(CHECK_PERIOD) == REST


def test_a_removed_member_is_cut_off_once_the_ring_re_forms():
    removal = Removal()
    removal.local.join(1, (1, 2, 3), (3,))
    assert removal.local.gathering
    assert removal.peers_after(CHECK_PERIOD) == REST
