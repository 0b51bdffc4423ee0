"""What node 2 concludes from the joins and the timeouts of a gather, and when it replies."""

import pytest

from corosyncd.totem.protections.quarantine.decisions import Release
from corosyncd.totem.protections.view import Cause
from corosyncd.totem.wire import MembJoin
from tests.unit.totem.scripted_peers import ALL, OTHERS, Local

# Joins


@pytest.mark.parametrize(
    ("event", "quarantined"),
    [
        pytest.param(lambda local: local.join(4, failed=(4,)), {4: Cause.STALLED}, id="a member"),
        pytest.param(lambda local: local.join(4, failed=(4,), age=4), {}, id="in an older ring"),
        pytest.param(lambda local: local.join(3, ALL, (3,)), {}, id="a non-member"),
        pytest.param(lambda local: local.leave(4), {}, id="a leave"),
        pytest.param(lambda local: local.join(2, failed=(2,)), {}, id="this node"),
    ],
)
def test_a_member_that_fails_itself_has_stalled_the_ring(event, quarantined):
    local = Local(OTHERS)
    event(local)
    assert local.quarantined() == quarantined


@pytest.mark.parametrize(("age", "released"), [(0, True), (4, False)])
def test_a_proposal_from_an_older_ring_releases_nobody(age, released):
    local = Local().suffer(Cause.STALLED)
    local.join(1, ALL, age=age)
    assert local.releases() == ([(3, Release.PROPOSED)] if released else [])


@pytest.mark.parametrize(
    ("event", "delay"),
    [
        pytest.param(lambda local: local.join(4, failed=(2,)), 0.2, id="a member fails this node"),
        pytest.param(lambda local: local.join(4, failed=(2,), age=4), 0.0, id="in an older ring"),
        pytest.param(lambda local: local.join(3, ALL, (2,)), 0.0, id="a non-member"),
        pytest.param(lambda local: local.leave(4, (2,)), 0.0, id="a leave"),
        pytest.param(lambda local: local.join(4), 0.0, id="nobody fails this node"),
        pytest.param(lambda local: (local.need(0), local.join(4, failed=(2,))), 0.0, id="no majority"),
    ],
)
def test_the_reply_to_a_member_that_fails_this_node_waits_four_join_periods(event, delay):
    local = Local(OTHERS)
    began = local.now
    event(local)
    local.gather()
    local.wait(0.5)
    assert local.times(MembJoin, began)[0] == delay


@pytest.mark.parametrize("gathering", [True, False])
def test_joins_from_an_older_ring_are_evidence_of_a_broken_pair_only_in_a_gather(gathering):
    local = Local(OTHERS)
    local.miss_timeout(3, peer=1)
    if gathering:
        local.gather()
    local.join(1, ALL, age=4)
    for _ in range(2):
        local.join(3, ALL, age=4)
        local.wait(0.1)
    local.join(1, ALL, (3,), age=4)
    assert bool(local.logged("pair_unreachable")) is gathering


@pytest.mark.parametrize(("its_proposal", "broken"), [((1, 2, 3, 4), True), ((1, 2, 4), False)])
def test_a_single_join_is_evidence_of_a_broken_pair_only_if_every_node_has_agreed(its_proposal, broken):
    local = Local((1, 2, 4))
    for _ in range(2):
        local.merge_detect(3)
        local.join(4, its_proposal)
        local.agree(1, 3)
        local.join(1, (1, 2, 3, 4), (3,))
        local.install((1, 2, 4))
    assert bool(local.logged("pair_unreachable")) is broken


def test_a_join_that_lists_the_same_nodes_in_another_order_is_a_repetition():
    local = Local(OTHERS)
    for _ in range(2):
        local.join(1, ALL)
        local.join(3, ALL)
        local.wait(0.1)
        local.join(3, ALL[::-1])
        local.join(1, ALL, (3,))
        local.install(OTHERS)
    assert local.quarantined() == {3: Cause.UNREACHABLE}


def test_a_pair_is_found_although_the_gather_began_without_one_of_its_ends():
    local = Local(OTHERS)
    for _ in range(2):
        local.gather(1)
        local.miss_timeout(3, peer=1)
    assert local.quarantined() == {3: Cause.UNREACHABLE}


def test_another_broken_pair_does_not_postpone_the_release_of_a_node_whose_peer_has_left():
    local = Local((1, 2, 4)).suffer(Cause.UNREACHABLE)
    local.install((2, 4))
    local.wait(3.5)
    local.miss_timeout(5, peer=4)
    local.miss_timeout(5, peer=4)
    local.merge_detect(3)
    assert local.releases() == [(3, Release.PEER_GONE)]


def test_following_a_members_suspicion_does_not_make_this_node_one_end_of_a_broken_pair():
    local = Local(OTHERS)
    for _ in range(2):
        local.merge_detect(3)
        local.agree(3)
        local.wait(0.1)
        local.agree(3)
        local.join(1, ALL, (3,))
        local.wait(0.1)
        local.install(OTHERS)
    assert local.ring.broken_pairs(local.now) == []


# Late members


@pytest.mark.parametrize(
    ("heard", "seconds", "committed", "suspected"),
    [
        pytest.param((1, 4, 5), 0.51, False, True, id="a majority waits"),
        pytest.param((1, 4, 5), 0.49, False, False, id="not for long"),
        pytest.param((1,), 0.51, False, False, id="a minority waits"),
        pytest.param((1, 4, 5), 0.51, True, False, id="only this node has missed its join"),
    ],
)
def test_a_member_that_keeps_a_majority_waiting_is_suspected_but_not_quarantined(heard, seconds, committed, suspected):
    local = Local()
    local.gather(*heard)
    if committed:
        local.commit(ALL)
    local.wait(seconds)
    statuses = [status[:3] for status in local.ring.quarantined(local.now)]
    assert statuses == ([(3, False, Cause.UNRESPONSIVE)] if suspected else [])


def test_a_change_of_the_sets_does_not_postpone_that_suspicion():
    local = Local()
    local.gather(1, 4)
    local.wait(0.4)
    local.leave(5)
    local.wait(0.2)
    assert local.status(3).cause is Cause.UNRESPONSIVE


@pytest.mark.parametrize(
    ("sender", "failed", "quarantine", "gives_up"),
    [
        pytest.param(1, (2,), 1, True, id="a member fails this node"),
        pytest.param(3, (2,), 1, False, id="a non-member"),
        pytest.param(1, (1,), 1, False, id="nobody fails this node"),
        pytest.param(1, (2,), 0, False, id="turned off"),
    ],
)
def test_a_node_that_a_member_has_failed_keeps_the_deadline_of_its_first_consensus_timeout(sender, failed, quarantine, gives_up):
    local = Local(OTHERS, quarantine=quarantine)
    local.gather(4)
    local.wait(1.0)
    local.join(sender, (*OTHERS, sender) if sender == 3 else OTHERS, failed)
    local.wait(0.99)
    assert local.failed == {sender}
    local.wait(0.02)
    assert local.failed == ({sender, 5} if gives_up else {sender})


def test_a_member_whose_only_join_failed_this_node_has_not_replied_by_that_deadline():
    local = Local()
    local.join(5, failed=(2,))
    local.gather(3, 4)
    local.wait(1.0)
    local.join(1, failed=(2,))
    local.wait(1.01)
    assert local.failed == {1, 5}


@pytest.mark.parametrize("ended_by", ["commit", "install", "replies"])
def test_that_deadline_starts_no_gather_once_nobody_is_awaited(ended_by):
    local = Local()
    local.gather(3, 4)
    local.wait(1.0)
    local.join(1, failed=(2,))
    if ended_by == "replies":
        local.join(5)
    else:
        getattr(local, ended_by)((2, 3, 4, 5))
    if ended_by == "install":
        local.gather()
    gathers = local.ring.statistics.gather_entered
    local.wait(1.01)
    assert local.ring.statistics.gather_entered == gathers


# Outsiders


@pytest.mark.parametrize(("seconds", "suspected"), [(100.0, False), (110.0, True)])
def test_a_node_that_was_recently_quarantined_does_not_suspect_those_that_ignore_it(seconds, suspected):
    local = Local((2,))
    local.notice(2)
    local.wait(seconds)
    local.miss_timeout(3)
    local.miss_timeout(3)
    assert (bool(local.logged("node_not_responding")), 3 in local.quarantined()) == (suspected, suspected)


def test_a_node_with_one_missed_timeout_is_not_shown_as_silent():
    local = Local(OTHERS)
    local.miss_timeout(3)
    assert (local.status(3).cause, local.ring.broken_pairs(local.now)) == (Cause.SILENT, [])


@pytest.mark.parametrize(("seconds", "warnings"), [(1.0, 1), (30.0, 2)])
def test_an_end_of_a_broken_pair_warns_once_per_back_off(seconds, warnings):
    local = Local(OTHERS)
    for pause in (0.0, 0.0, seconds):
        local.wait(pause)
        local.join(1, ALL)
        local.agree(4, 5)
        local.wait(2.0)
        local.install(OTHERS)
    assert len(local.logged("pair_unreachable")) == warnings


# Needed votes


@pytest.mark.parametrize(("silence", "invited"), [(2.9, True), (3.0, False)])
@pytest.mark.parametrize("answer", ["echo", "join"])
def test_a_gather_that_needs_a_quarantined_node_waits_for_it_if_it_has_answered_recently(answer, silence, invited):
    local = Local((1, 2, 3, 4)).suffer(Cause.STALLED)
    if answer == "echo":
        local.echo(3)
    else:
        local.join(3, (2, 3))
    local.wait(silence)
    local.leave(4)
    assert local.releases() == [(3, Release.NEEDED)]
    assert (3 in local.sent(MembJoin)[-1].proc) is invited


@pytest.mark.parametrize(
    ("members", "leaver", "released"),
    [
        pytest.param((1, 2, 4), 1, True, id="the majority is lost"),
        pytest.param((1, 2, 4), 4, False, id="with another member"),
        pytest.param(OTHERS, 1, False, id="the majority remains"),
        pytest.param((1, 2), 1, False, id="there was none"),
    ],
)
def test_an_unreachable_node_returns_immediately_if_the_loss_of_its_peer_costs_the_majority(members, leaver, released):
    local = Local(members).suffer(Cause.UNREACHABLE)
    local.leave(leaver)
    assert local.releases() == ([(3, Release.PEER_GONE)] if released else [])


def test_a_single_timeout_with_another_member_is_not_shown_and_does_not_keep_that_node_out():
    local = Local((1, 2, 4))
    local.miss_timeout(3, peer=4)
    local.suffer(Cause.UNREACHABLE)
    assert [pair.ends for pair in local.ring.broken_pairs(local.now)] == [(1, 3)]
    local.leave(1)
    assert local.releases() == [(3, Release.PEER_GONE)]


@pytest.mark.parametrize(("invited_earlier", "failed"), [(False, {4}), (True, {3})])
def test_an_early_gather_waits_as_long_for_a_node_that_it_has_invited_as_for_a_member(invited_earlier, failed):
    local = Local((1, 2, 3, 4)).suffer(Cause.STALLED)
    local.echo(3)
    local.gather(early=True)
    local.join(1, failed=(4,))
    if invited_earlier:
        local.install((1, 2))
        local.gather(early=True)
        local.commit((1, 2))
        local.token_passes()
        local.join(1, (1, 2, 3), age=-4)
    local.agree(1)
    local.wait(2.5)
    assert local.failed == failed
