"""What the protections decide from token visits that a scripted ring cannot easily produce. The token timeout is one second."""

import pytest

from corosyncd.totem.events import GatherReason
from corosyncd.totem.protections.view import Regather, Visit
from corosyncd.totem.wire import OrfToken, RetransmitRequest
from tests.unit.totem.scripted_peers import ALL, OTHERS, Local

MISSING = (RetransmitRequest(1, 8, 11),)
"""The request for the frame after node 2's aru, which is 10."""


def token(seq=10, aru=10, aru_addr=0, rtr=(), backlog=0):
    return OrfToken(0, 1, 2, seq, 0, aru, aru_addr, 1, 8, backlog, 0, 0, rtr)


def first_decision(local, arrived, rotation=0.125, *, lagging=False, asked=(), waits_for_all=True):
    """Return the first of 40 such visits that leads to a decision, with that decision.

    If a member is ``lagging``, this node's own aru stalls only briefly.
    """
    for count in range(1, 41):
        local.now += rotation
        standstill, aru_count = (count % 2, count) if lagging else (count, 0)
        visit = Visit(arrived, arrived, frozenset(ALL), 10, standstill, aru_count, asked, local.ring.members, (), waits_for_all)
        if decision := local.check_stall(visit):
            return count, decision
    return None


@pytest.mark.parametrize(
    ("rtr", "needed", "decision"),
    [
        pytest.param(MISSING, 3, (21, Regather(GatherReason.STANDSTILL)), id="nobody has the frame"),
        pytest.param((), 3, None, id="it has been retransmitted"),
        pytest.param(MISSING, 0, None, id="no majority"),
    ],
)
def test_a_fast_ring_is_re_formed_before_fail_recv_const_is_reached(rtr, needed, decision):
    local = Local(fail_recv_const=40)
    local.need(needed)
    assert first_decision(local, token(seq=11, rtr=rtr), 0.001) == decision


def test_a_node_that_has_not_asked_for_the_frame_does_not_conclude_that_it_alone_lacks_it():
    assert first_decision(Local(), token(seq=11, backlog=5)) == (11, Regather(GatherReason.STANDSTILL))


@pytest.mark.parametrize(("aru", "failed"), [(9, (3,)), (10, ())])
def test_a_blocked_sender_fails_the_member_that_the_token_names_only_if_that_lacks_frames(aru, failed):
    assert first_decision(Local(), token(aru=aru, aru_addr=3)) == (13, Regather(GatherReason.STANDSTILL, failed))


@pytest.mark.parametrize("lagging", [False, True])
def test_a_member_whose_votes_are_needed_is_not_failed_although_another_could_be(lagging):
    local = Local()
    local.ring.set_majority(dict.fromkeys(ALL, 1) | {3: 4}, 5, local.now)
    assert first_decision(local, token(aru=9, aru_addr=3), lagging=lagging) is None


@pytest.mark.parametrize(("rotation", "visits"), [(0.125, 13), (0.5, 11)])
def test_a_member_that_delays_a_safe_message_is_failed_after_enough_time_and_visits(rotation, visits):
    local = Local()
    decision = first_decision(local, token(aru=9, aru_addr=3), rotation, lagging=True)
    assert [fields["node"] for fields in local.logged("ring_stalled")] == [3]
    assert decision == (visits, Regather(GatherReason.STANDSTILL, (3,)))


@pytest.mark.parametrize(
    ("arrived", "waits_for_all"),
    [
        pytest.param(token(aru=9, aru_addr=3), False, id="nothing waits for it"),
        pytest.param(token(seq=11, aru_addr=3), True, id="this node lacks the frame too"),
        pytest.param(token(aru=9, aru_addr=9), True, id="the token names a non-member"),
    ],
)
def test_a_lagging_aru_fails_nobody(arrived, waits_for_all):
    assert first_decision(Local(), arrived, lagging=True, waits_for_all=waits_for_all) is None


def test_each_standstill_at_the_same_frame_is_timed_afresh():
    local = Local()
    decisions = [first_decision(local, token(seq=11, backlog=5), 0.0625, asked=MISSING) for _ in range(2)]
    assert decisions == [(21, Regather(GatherReason.FAILED_TO_RECEIVE))] * 2


@pytest.mark.parametrize(("members", "decision"), [(OTHERS, (13, Regather(GatherReason.STANDSTILL, (3,)))), ((1, 2, 4), None)])
def test_a_joining_node_is_failed_only_if_a_member_could_have_been_and_is_never_quarantined(members, decision):
    local = Local(members)
    assert (first_decision(local, token(aru=9, aru_addr=3)), local.quarantined()) == (decision, {})
