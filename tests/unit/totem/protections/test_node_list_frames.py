"""What the node list means for node 2's commit tokens, merge detects, exit notice and retries."""

import pytest

from corosyncd.totem.protections.node_list import contradictions
from corosyncd.totem.wire import MergeDetect, memb_join
from tests.unit.totem.scripted_peers import ALL, Local


def isolated():
    local = Local((2,))
    for sender in (3, 4):
        local.join(sender, (3, 4, 7))
    assert local.logged("local_node_list_differs")
    return local


@pytest.mark.parametrize(("source", "accepted"), [(1, True), (4, False)])
def test_a_commit_token_must_come_from_its_senders_address(source, accepted):
    local = Local()
    local.gather()
    assert local.accepts_ring(ALL, source) is accepted


def test_a_merge_detect_from_a_host_with_the_wrong_id_is_logged():
    local = Local((1, 2))
    local.receive(MergeDetect(0, 7, 0, 7, 7, 100), 3)
    assert [(fields["node"], fields["claimed"]) for fields in local.logged("node_id_mismatch")] == [(3, 7)]


def test_a_host_that_uses_a_members_id_is_not_excused_for_proposing_unlisted_nodes():
    local = Local((1, 2))
    local.gather()
    local.join(1, age=4)
    for host in (3, 4):
        local.receive(memb_join(sender=1, ring_seq=100, proc=(1, 7)), host)
    assert [fields["difference"] for fields in local.logged("local_node_list_differs")] == [
        "node 7, which is not in the local node list"
    ]


def test_an_isolated_node_has_no_exit_notice():
    assert (bool(Local((2,)).ring.exit_notice()), isolated().ring.exit_notice()) == (True, b"")


@pytest.mark.parametrize(("seconds", "gathers"), [(4.9, 0), (5.1, 1)])
def test_an_isolated_node_retries_after_five_seconds_whatever_other_timers_expire(seconds, gathers):
    local = isolated()
    local.notice(2)
    local.wait(seconds)
    assert local.ring.statistics.gather_entered == gathers


def test_a_retry_does_not_abandon_a_ring_that_is_being_committed():
    local = isolated()
    local.commit((2,))
    local.wait(5.1)
    assert local.ring.statistics.gather_entered == 0


def test_the_retry_of_a_node_in_the_majority_leaves_its_ring_alone():
    local = Local((1, 2, 3))
    local.join(4, (4, 7))
    local.wait(601.0)
    assert local.ring.statistics.gather_entered == 0


def test_a_reload_may_remove_a_member_that_shares_its_address_with_a_listed_node():
    assert contradictions({1: "10.0.0.1", 2: "10.0.0.1"}, {1: "10.0.0.1"}, members=(2,)) == []
