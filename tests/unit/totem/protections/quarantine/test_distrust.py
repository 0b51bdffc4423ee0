"""When node 2 believes a member whose join fails other members."""

import pytest

from corosyncd.ping_loss import Loss
from corosyncd.totem.wire import MembJoin
from tests.unit.totem.scripted_peers import ALL, LOSSY, Local


def hearing(*members):
    local = Local()
    local.gather(*members)
    return local


@pytest.mark.parametrize(("failed", "believed"), [((3, 4), False), ((3,), True), ((3, 4, 5), True)])
def test_a_member_is_not_believed_if_it_fails_more_healthy_members_than_agree_with_it(failed, believed):
    local = hearing(3, 4)
    local.join(5, failed=failed)
    assert local.failed == (set(failed) if believed else set())


@pytest.mark.parametrize(("silence", "failed"), [(1.75, set()), (1.85, {3, 4})])
def test_a_member_is_believed_about_those_that_were_silent_for_most_of_the_consensus_timeout(silence, failed):
    local = hearing(3, 4)
    local.wait(silence)
    local.join(5, failed=(3, 4))
    assert local.failed == failed


def test_joins_from_an_older_ring_do_not_vouch_for_their_senders():
    local = hearing()
    local.join(3, age=4)
    local.join(4, age=4)
    local.join(5, failed=(3, 4))
    assert local.failed == {3, 4}


def test_joins_of_the_previous_gather_do_not_vouch_for_their_senders():
    local = hearing(3, 4)
    local.install(ALL)
    local.gather()
    local.join(5, failed=(3, 4))
    assert local.failed == {3, 4}


def test_a_member_is_believed_about_those_that_lose_this_nodes_pings_too():
    local = hearing(3, 4)
    local.measure({3: Loss(losing=True)})
    local.join(5, failed=(3, 4))
    assert local.failed == {3, 4}


@pytest.mark.parametrize(("fourth_vote_leaves", "failed"), [(False, set()), (True, {1, 3, 4})])
def test_an_outnumbered_member_is_believed_if_the_rest_have_no_majority(fourth_vote_leaves, failed):
    local = hearing(1, 3, 4)
    local.need(4)
    if fourth_vote_leaves:
        local.leave(1)
    local.join(5, failed=(3, 4))
    assert local.failed == failed


def test_an_outnumbered_member_can_still_abandon_the_ring_that_is_being_committed():
    local = hearing(3, 4)
    local.commit(ALL)
    local.join(5, failed=(3, 4), age=-4)
    assert local.failed == {3, 4}


def test_an_outnumbered_member_that_fails_this_node_is_failed_in_turn():
    local = hearing(1, 3, 4)
    local.join(5, failed=(2, 3, 4))
    assert local.failed == {5}


def test_a_newcomer_is_proposed_whomever_it_fails():
    local = Local((1, 2, 3, 4))
    local.gather(3, 4)
    local.join(5, ALL, (3, 4))
    assert (set(local.sent(MembJoin)[-1].proc), local.failed) == (set(ALL), set())


@pytest.mark.parametrize(("share", "all_measure", "failed"), [(0.3, True, set()), (0.29, True, {4}), (0.3, False, {4})])
def test_a_lossy_member_cannot_fail_a_clean_one(share, all_measure, failed):
    local = Local()
    local.install(ALL, lossy=all_measure)
    local.measure({5: Loss(current=share)})
    local.join(5, failed=(4,))
    assert local.failed == failed


def test_the_leave_of_a_lossy_member_always_counts():
    local = Local()
    local.measure({5: LOSSY})
    local.leave(5, failed=(4,))
    assert 5 in local.failed
