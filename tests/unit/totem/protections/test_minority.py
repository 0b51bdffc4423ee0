"""A node whose candidates cannot have quorum forms a ring of one, unless their ring forms promptly."""

import pytest

from corosyncd.totem.ring import State
from tests.unit.totem.scripted_peers import ALL, Local


def waiting_for_node_1(local):
    """Let all nodes but node 1 miss the consensus timeout. Node 1 then falls silent too."""
    local.gather(1)
    local.wait(local.ring.config.consensus)
    return local


def test_node_of_a_minority_stops_waiting_for_its_peer():
    local = waiting_for_node_1(Local())
    local.wait(0.45)
    assert local.failed == {3, 4, 5}
    local.wait(0.1)
    assert 1 in local.failed


def test_silent_member_is_not_excluded_before_the_consensus_timeout():
    local = Local()
    local.gather()
    local.join(1, failed=(4, 5))
    local.join(3, failed=(1, 4, 5))
    local.wait(1.5)
    assert local.failed == {1, 4, 5}


def test_minority_that_forms_its_ring_in_time_stays_together():
    local = waiting_for_node_1(Local())
    local.install((1, 2))
    local.need(0)
    local.wait(0.6)
    assert (local.ring.members, local.ring.state) == ((1, 2), State.OPERATIONAL)


def test_minority_whose_ring_is_forming_may_finish():
    local = waiting_for_node_1(Local())
    local.commit((1, 2))
    local.wait(0.6)
    assert local.ring.state is State.COMMIT


@pytest.mark.parametrize(("fewest", "quorate"), [(2, True), (3, False)], ids=["a device could decide", "no quorum to give up"])
def test_node_keeps_waiting(fewest, quorate):
    local = Local()
    local.ring.set_majority(dict.fromkeys(ALL, 1), 3 * quorate, local.now, fewest, quorate)
    waiting_for_node_1(local).wait(1.5)
    assert local.failed == {3, 4, 5}


def test_rule_is_part_of_the_quarantine():
    local = waiting_for_node_1(Local(quarantine=0))
    local.wait(1.5)
    assert local.failed == {3, 4, 5}
