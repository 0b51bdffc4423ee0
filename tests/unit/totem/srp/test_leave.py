"""A leave is a node's last frame, and no vote in a gather."""

from corosyncd.totem.srp.membership import Membership
from corosyncd.totem.wire import memb_leave
from tests.unit.totem.scripted_peers import Local


def test_a_leave_is_sent_only_once():
    local = Local()
    local.ring.leave(local.now)
    assert local.ring.outputs()
    local.ring.leave(local.now)
    assert local.ring.outputs() == []


def test_a_leave_with_this_nodes_sets_does_not_count_towards_consensus():
    mine = Membership(1, 1)
    mine.restart()
    for node in (2, 3):
        mine.add(node)
    mine.failed = {3: None}
    mine.process_join(memb_leave(sender=3, ring_seq=1, proc=(1, 2, 3), failed=(3,)))
    assert mine.consensus == {1}
