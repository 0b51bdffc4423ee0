"""At which visit a standstill re-forms the ring, and whom it blames. The token timeout is one second."""

import pytest

from corosyncd.totem import capabilities
from corosyncd.totem.ring import State
from corosyncd.totem.wire import MembJoin, memb_join
from tests.unit.totem.scripted_ring import Member

ROTATION = 0.06
FULL_WINDOW = 1000
"""A count of frames in flight that lets nobody send."""


def visits_until_gather(member, rotation=ROTATION, **changes):
    """None if the ring still runs after 60 visits."""
    for count in range(1, 61):
        forwarded = member.visit(rotation, **changes)
        assert forwarded is (member.ring.state is State.OPERATIONAL)
        if not forwarded:
            return count
    return None


def voting(member, needed=2):
    member.ring.set_majority({1: 1, 2: 1, 3: 1}, needed, member.now)
    return member


def failed(member):
    return member.sent(MembJoin)[-1].failed


@pytest.mark.parametrize("idle_before", [False, True])
def test_frames_that_nobody_has_re_form_the_ring_after_a_token_timeout(idle_before):
    member = voting(Member())
    if idle_before:
        assert visits_until_gather(member) is None
    member.visit(ROTATION, seq=member.base + 3, nodeid=3)
    assert visits_until_gather(member) == 17
    (fields,) = member.logged("ring_not_delivering")
    assert fields == {"node": 3, "first": member.base + 1, "last": member.base + 3, "seconds": pytest.approx(1.02)}
    assert failed(member) == ()


@pytest.mark.parametrize(("miss_count_const", "visits"), [(5, 11), (8, 14)])
def test_a_slow_token_must_also_make_five_visits_more_than_miss_count_const(miss_count_const, visits):
    member = voting(Member(miss_count_const=miss_count_const))
    assert visits_until_gather(member, 0.5, seq=member.base + 1) == visits


@pytest.mark.pure
def test_with_a_corosync_member_the_ring_stays(monkeypatch):
    count = capabilities.count

    def uncounted(mine, token):
        return count(mine, token._replace(retrans_flg=min(token.retrans_flg, 1)))

    monkeypatch.setattr(capabilities, "count", uncounted)
    member = voting(Member())
    assert visits_until_gather(member, seq=member.base + 1) is None


def test_without_stall_recovery_the_ring_stays():
    member = voting(Member(stall_recovery=0))
    assert visits_until_gather(member, seq=member.base + 1) is None


def test_a_member_that_misses_its_retransmits_stays_while_nobody_waits_to_send():
    member = voting(Member())
    assert visits_until_gather(member, seq=member.base + 1, rtr=()) is None


@pytest.mark.parametrize("sending_visits", [1, 30])
def test_deadline_of_member_that_misses_retransmits(sending_visits):
    member = voting(Member())
    assert all(member.visit(ROTATION, seq=member.token.seq + 1, rtr=(), backlog=5) for _ in range(sending_visits))
    assert visits_until_gather(member, rtr=(), backlog=5) == 21
    assert failed(member) == (2,)
    assert not member.logged("ring_not_delivering")


def blocked_by(holder, node=2, needed=2, **settings):
    """A member that cannot send, with the fields of the tokens that keep it so."""
    member = voting(Member(node, seqno_unchanged_const=1000, **settings), needed)
    token = {"aru": member.base - 1, "aru_addr": holder, "fcc": FULL_WINDOW}
    member.send(b"waiting")
    member.visit(**token)
    return member, token


@pytest.mark.parametrize(
    ("holder", "named", "not_receiving", "excluded"),
    [(1, 1, True, (1,)), (3, 3, True, (3,)), (2, 2, True, ()), (9, 1, False, ())],
)
def test_deadline_of_blocked_sender(holder, named, not_receiving, excluded):
    member, token = blocked_by(holder)
    assert visits_until_gather(member, 0.08, **token) == 20
    assert member.logged("ring_stalled") == [{"node": named, "not_receiving": not_receiving, "seconds": pytest.approx(1.52)}]
    assert failed(member) == excluded


WITHOUT_QUARANTINE = pytest.mark.parametrize(
    ("needed", "quarantine"), [(3, 1), (0, 1), (2, 0)], ids=["vote needed", "no majority", "turned off"]
)


@WITHOUT_QUARANTINE
def test_a_member_that_cannot_be_quarantined_does_not_leave_early(needed, quarantine):
    member = voting(Member(quarantine=quarantine), needed)
    assert visits_until_gather(member, seq=member.base + 1, rtr=(), backlog=5) is None


@WITHOUT_QUARANTINE
def test_a_member_that_cannot_be_quarantined_is_not_excluded(needed, quarantine):
    member, token = blocked_by(3, needed=needed, quarantine=quarantine)
    assert visits_until_gather(member, 0.08, **token) is None
    assert not member.logged("ring_stalled")


@WITHOUT_QUARANTINE
def test_a_ring_that_can_drop_nobody_is_not_re_formed_for_lost_frames(needed, quarantine):
    member = voting(Member(quarantine=quarantine), needed)
    assert visits_until_gather(member, seq=member.base + 1) is None


def test_the_next_ring_waits_until_the_blamed_member_has_separated():
    member, token = blocked_by(3, node=1)
    visits_until_gather(member, **token)
    member.wait(0.0)
    ring_seq = member.ring.ring_id.sequence
    agreement = memb_join(sender=2, ring_seq=ring_seq, proc=(1, 2, 3), failed=(3,))
    member.receive(agreement)
    assert member.ring.state is State.GATHER
    member.receive(memb_join(sender=3, ring_seq=ring_seq, proc=(1, 2, 3), failed=(3,)))
    member.receive(agreement)
    assert member.ring.state is State.COMMIT


def test_a_pause_restarts_the_time_of_a_standstill():
    member = voting(Member())
    for _ in range(15):
        member.visit(ROTATION, seq=member.base + 1)
    member.ring.resume_after_pause(0.3, member.now, lambda: None)
    member.wait(0.0)
    assert visits_until_gather(member) == 17
