"""Which gathers wait for a silent member, and what ends the wait. Node 2 of a ring of nodes 1 to 4 decides."""

import pytest

from corosyncd.totem.protections.early_gather import EarlyGather
from corosyncd.totem.ring import State
from corosyncd.totem.wire import TokenHoldCancel, exit_notice, memb_join, memb_leave
from tests.unit.totem.scripted_ring import Member

MEMBERS = (1, 2, 3, 4)
DEADLINE = 20.0
LEAVE = memb_leave(sender=4, ring_seq=8, proc=(1, 2, 3), failed=(4,))
CRASH = exit_notice(sender=4, ring_seq=8)


def join(sender=3, proc=MEMBERS, failed=()):
    return memb_join(sender=sender, ring_seq=8, proc=proc, failed=failed)


def gathering(operational=True):
    gather = EarlyGather()
    gather.all_wait = True
    gather.begin(DEADLINE, 10.0, operational=operational)
    return gather


def waits(gather, now=15.0, silent=(1,)):
    return gather.delays_consensus(silent, MEMBERS, now)


def test_a_new_node_waits_for_nobody():
    gather = EarlyGather()
    assert (gather.all_wait, gather.unaware, gather.visits_left) == (False, set(), 0)
    gather.begin(DEADLINE, 10.0, operational=True)
    assert not gather.delays_commit(15.0)
    assert not waits(gather)


def test_consensus_waits_for_a_silent_member_until_the_deadline():
    assert [waits(gathering(), now) for now in (19.9, DEADLINE)] == [True, False]


@pytest.mark.parametrize(("silent", "expected"), [((), False), ((9,), False), ((9, 3), True)])
def test_consensus_waits_only_for_members_of_the_installed_ring(silent, expected):
    assert waits(gathering(), silent=silent) is expected


@pytest.mark.parametrize(
    ("cause", "from_operational", "while_forming"),
    [
        pytest.param(LEAVE, False, False, id="leave"),
        pytest.param(CRASH, True, True, id="exit notice"),
        pytest.param(join(), True, True, id="members only"),
        pytest.param(join(proc=(3,)), False, True, id="restart"),
        pytest.param(join(proc=(*MEMBERS, 9)), False, True, id="candidate"),
        pytest.param(join(proc=(*MEMBERS, 9), failed=(9,)), True, True, id="failed candidate"),
    ],
)
def test_the_wait_ends_only_where_corosync_would_gather_too(cause, from_operational, while_forming):
    for operational, expected in ((True, from_operational), (False, while_forming)):
        gather = gathering(operational)
        gather.join_caused_gather(cause, MEMBERS)
        assert waits(gather) is expected


def test_a_leave_does_not_end_the_wait_of_the_next_gather():
    gather = gathering()
    gather.join_caused_gather(LEAVE, MEMBERS)
    gather.begin(30.0, 12.0, operational=True)
    assert waits(gather, 25.0)


@pytest.mark.parametrize(
    ("first", "second_at", "expected"), [(CRASH, 19.9, True), (CRASH, DEADLINE, False), (LEAVE, 12.0, False)]
)
def test_leave_after_crash_does_not_end_the_wait(first, second_at, expected):
    gather = gathering()
    gather.join_caused_gather(first, MEMBERS)
    gather.begin(30.0, second_at, operational=True)
    gather.join_caused_gather(LEAVE, MEMBERS)
    assert waits(gather, 25.0) is expected


@pytest.mark.parametrize("failed", [1, 3])
def test_failed_member_delays_even_a_mixed_ring(failed):
    gather = gathering()
    gather.all_wait, gather.unaware = False, {failed}
    assert [gather.delays_commit(now) for now in (19.9, DEADLINE)] == [True, False]
    assert [waits(gather, now, silent=()) for now in (19.9, DEADLINE)] == [True, False]


@pytest.mark.parametrize(
    ("sender", "failed", "separated"), [(3, (2,), True), (3, (3,), True), (3, (), False), (3, (4,), False), (4, (2, 3), False)]
)
def test_only_the_failed_member_can_say_that_it_has_separated(sender, failed, separated):
    gather = gathering()
    gather.unaware = {3}
    gather.join_received(join(sender, failed=failed), 2)
    assert gather.delays_commit(15.0) is not separated


def test_a_requested_gather_begins_at_once_if_all_members_wait():
    member = Member()
    member.ring.force_gather(member.now)
    assert member.ring.state is State.GATHER


def test_otherwise_it_begins_after_one_whole_rotation_however_often_it_is_requested():
    member, seen = Member(early_gather_wait=0), []
    for _ in range(2):
        member.ring.force_gather(member.now)
        member.visit()
        seen.append((len(member.sent(TokenHoldCancel)), member.ring.state))
    assert seen == [(1, State.OPERATIONAL), (0, State.GATHER)]
