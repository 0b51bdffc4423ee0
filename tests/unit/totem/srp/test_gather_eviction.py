"""A node that a member has failed gives up its ring when it would have without that join."""

import pytest

from corosyncd.totem.wire import memb_join
from tests.unit.totem.scripted_ring import Member


def join_from(member, sender, failed=(), age=0):
    member.receive(memb_join(sender=sender, ring_seq=member.ring.ring_id.sequence - age, proc=(1, 2, 3), failed=failed))


def run(member, seconds):
    for _ in range(round(seconds / 0.1)):
        member.wait(0.1)


@pytest.mark.parametrize("stale_join", [False, True])
@pytest.mark.parametrize("early", [0.2, 0.8])
def test_accusation_does_not_restart_the_wait_for_a_silent_member(early, stale_join):
    member = Member()
    if stale_join:
        join_from(member, 1, age=4)
    run(member, member.config.token + member.config.consensus - early)
    join_from(member, 3, failed=(2,))
    run(member, early - 0.1)
    assert member.ring.members == (1, 2, 3)
    run(member, 0.2)
    assert member.ring.members == (2,)


@pytest.mark.extensive
def test_accusation_shortens_no_wait_for_a_member_that_has_replied():
    member = Member()
    run(member, member.config.token + member.config.consensus - 0.2)
    join_from(member, 1)
    join_from(member, 3, failed=(2,))
    run(member, member.config.consensus - 0.1)
    assert member.ring.members == (1, 2, 3)
