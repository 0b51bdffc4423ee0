"""Which frames a gather defers or drops, apart from the quarantine: the merge wait, the early gather and the join limit."""

import pytest

from corosyncd.totem.wire import MAXIMUM_NODES, MembJoin, Reason, TokenHoldCancel, memb_join
from tests.unit.totem.scripted_peers import ALL, OTHERS, Local

# The merge wait


def reporting_its_loss_of_quorum(**settings):
    local = Local(**settings)
    local.install((1, 2), synchronized=False)
    return local


@pytest.mark.parametrize(("consensus", "wait"), [(2000, 0.25), (400, 0.1)])
@pytest.mark.parametrize("frame", ["merge_detect", "join"])
def test_a_ring_that_has_lost_quorum_merges_only_after_a_short_wait(frame, consensus, wait):
    local = reporting_its_loss_of_quorum(consensus=consensus)
    for seconds, merges in ((wait - 0.01, False), (0.02, True)):
        local.wait(seconds)
        getattr(local, frame)(3)
        assert local.gathering is merges


def test_the_end_of_the_sync_round_ends_the_wait():
    local = reporting_its_loss_of_quorum()
    local.ring.synchronization_complete()
    local.merge_detect(3)
    assert local.gathering


def test_a_members_join_is_followed_during_the_wait_and_ends_it():
    local = reporting_its_loss_of_quorum()
    local.join(1)
    local.merge_detect(3)
    assert set(local.sent(MembJoin)[-1].proc) == {1, 2, 3}


def test_a_ring_that_had_no_quorum_merges_immediately():
    local = Local((1, 2))
    local.need(0)
    local.install((2,), synchronized=False)
    local.merge_detect(3)
    assert local.gathering


@pytest.mark.parametrize(("heard", "needed", "merges"), [(True, 3, False), (False, 3, True), (True, 0, True)])
def test_a_ring_that_keeps_its_majority_waits_only_if_it_has_dropped_a_node_that_it_hears(heard, needed, merges):
    local = Local()
    local.need(needed)
    local.gather(*([3] if heard else []))
    local.install(OTHERS, synchronized=False)
    local.merge_detect(3)
    assert local.gathering is merges


# The early gather


@pytest.mark.parametrize(
    ("event", "failed"),
    [
        pytest.param(lambda local: local.join(4, failed=(5,), age=-4), set(), id="restarted"),
        pytest.param(lambda local: local.join(4, failed=(5,), age=4), set(), id="restarted without its state"),
        pytest.param(lambda local: local.join(4, failed=(5,)), {5}, id="not restarted"),
        pytest.param(lambda local: local.join(4, failed=(2, 5), age=-4), {4}, id="it fails this node"),
        pytest.param(lambda local: local.leave(4, (5,), age=-4), {4, 5}, id="a leave"),
        pytest.param(lambda local: local.join(3, ALL, (2, 5), age=-4), {3}, id="a non-member that fails this node"),
        pytest.param(lambda local: (local.commit(OTHERS), local.join(4, failed=(5,), age=-8)), {5}, id="in commit"),
    ],
)
def test_a_restarted_member_cannot_fail_one_that_an_early_gather_waits_for(event, failed):
    local = Local(OTHERS)
    local.gather(early=True)
    event(local)
    assert local.failed == failed


def test_a_newcomer_that_fails_such_a_member_is_proposed():
    local = Local(OTHERS)
    local.gather(early=True)
    local.join(3, ALL, (5,), age=-4)
    assert 3 in local.sent(MembJoin)[-1].proc


@pytest.mark.parametrize(("marked", "failed"), [(True, {5}), (False, set())])
def test_only_a_marked_join_ends_the_wait_of_an_early_gather(marked, failed):
    local = Local()
    local.gather(1, 3, early=True)
    local.join(4, marked=marked)
    local.wait(2.5)
    assert local.failed == failed


@pytest.mark.parametrize(("members", "early", "marked"), [(OTHERS, True, True), (OTHERS, False, False), ((2,), True, False)])
def test_joins_are_marked_only_if_other_members_have_a_wait_to_end(members, early, marked):
    local = Local(members)
    local.token_passes()
    local.merge_detect(3)
    local.install(members)
    if early:
        local.token_passes()
    local.merge_detect(3)
    assert bool(local.sent(MembJoin)[-1].encapsulated) is marked


def test_a_marked_join_that_starts_the_gather_ends_its_wait_for_good():
    local = Local()
    local.token_passes()
    local.join(4, marked=True)
    local.join(1, failed=(5,))
    assert {bool(join.encapsulated) for join in local.sent(MembJoin)} == {True}


def test_a_request_for_a_gather_ends_with_any_gather():
    local = Local(early_gather_wait=0)
    local.gather()
    local.join(1)
    local.install(ALL)
    local.gather()
    assert len(local.sent(TokenHoldCancel)) == 2


# The join limit


@pytest.mark.extensive
def test_a_flood_from_invented_nodes_does_not_use_up_the_limit_of_a_known_one():
    local = Local()
    local.join(3, age=4)
    for sender in range(10, 10 + MAXIMUM_NODES + 400):
        local.receive(memb_join(sender=sender, ring_seq=0, proc=(sender,)), 0)
    assert local.ring.statistics.dropped[Reason.JOIN_FLOOD] == 1
    local.join(3)
    assert local.gathering


@pytest.mark.parametrize(("pause", "dropped"), [(0.09, 1), (0.11, 0)])
@pytest.mark.parametrize(("limit", "distinct"), [(50, 1), (400, 2)], ids=["duplicates", "different joins"])
def test_each_sender_has_a_limit_per_tenth_of_a_second(limit, distinct, pause, dropped):
    local = Local()
    for number in range(limit + 1):
        local.wait(pause if number == limit else 0.0)
        local.join(3, age=1 + number % distinct)
    local.join(4, age=1)
    assert local.ring.statistics.dropped.get(Reason.JOIN_FLOOD, 0) == dropped
