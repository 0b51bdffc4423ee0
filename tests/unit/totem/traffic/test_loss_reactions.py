"""What a member sends and reports when the token is late or brings retransmit requests."""

from dataclasses import replace

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncd.totem import capabilities
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.srp.operational import BRIEF_HOLD, BRIEF_HOLDS
from corosyncd.totem.srp.token import REPEAT, TokenSlot
from corosyncd.totem.traffic.suspension import LONGEST_ROTATION_SECONDS, LONGEST_SECONDS, SHORTEST_SECONDS, Suspension
from corosyncd.totem.wire import OrfToken, TokenHoldCancel
from tests.support.totem_frames import Mcast
from tests.unit.totem.scripted_ring import Member

FULL_FRAME = 65_446


def with_frames_sent(count, **settings):
    member = Member(**settings)
    member.send(bytes(count * member.config.net_mtu - 500))
    member.visit()
    assert len(member.sent(Mcast)) == count
    return member


def retransmitted(member, *frames):
    member.visit_lacking(*frames)
    return [frame.seq - member.base for frame in member.sent(Mcast)]


def new_frame_size(member):
    member.send(bytes(100_000))
    member.visit(rtr=())
    return len(member.sent(Mcast)[0].payload)


def test_loss_is_reported_at_once_and_as_persistent_from_the_third_retransmit():
    member, reports = with_frames_sent(1), []
    for _ in range(4):
        member.visit_lacking(1)
        reports.append(member.loss_reports())
    assert reports == [[False], [], [True], []]
    member.visit_lacking(after=0.2)
    assert member.loss_reports() == []


def test_requests_that_this_node_cannot_serve_are_no_persistent_loss():
    member = Member()
    for _ in range(4):
        assert member.visit_lacking(1, after=0.2, seq=member.base + 1)
        assert member.loss_reports() == [False]


def losing_16_frames(knet=True):
    member = with_frames_sent(16, adaptive_window=0, max_messages=16)
    member.ring._state.traffic._fragmenting = knet
    return member, range(1, 17)


@pytest.mark.parametrize(("knet", "fourth"), [(True, 8), (False, 16)])
def test_persistent_loss_halves_retransmits_if_the_transport_doubles_them(knet, fourth):
    member, requests = losing_16_frames(knet)
    assert [len(retransmitted(member, *requests)) for _ in range(4)] == [16, 16, 16, fourth]
    member.visit_lacking()
    assert len(retransmitted(member, *requests)) == 16


def test_switching_loss_adaptation_off_ends_the_halving_and_the_reports():
    member, requests = losing_16_frames()
    for _ in range(3):
        member.visit_lacking(*requests)
    member.ring.set_parameters(replace(member.config, loss_adaptation=False))
    member.visit_lacking(*requests, after=0.2)
    assert member.loss_reports() == []
    assert len(retransmitted(member, *requests)) == 16


@pytest.mark.parametrize(("rounds", "size"), [(0, FULL_FRAME), (1, 42_900), (2, 32_500), (3, 5200)])
def test_retransmits_of_own_frames_shrink_new_frames(rounds, size):
    member = with_frames_sent(4, netmtu=65536)
    for _ in range(rounds):
        assert retransmitted(member, 1, 2, 3, 4) == [1, 2, 3, 4]
    assert new_frame_size(member) == size


def test_retransmits_of_another_members_frames_do_not_shrink_new_frames():
    member = Member(netmtu=65536)
    for number in (1, 2, 3, 4):
        member.receive_message(number, 1000)
    member.visit_lacking(1, 2, 3, 4, seq=member.base + 4)
    assert len(member.sent(Mcast)) == 4
    assert new_frame_size(member) == FULL_FRAME


@pytest.mark.parametrize("loss_adaptation", [0, 1])
def test_a_retransmit_request_takes_a_lone_sender_back_to_max_messages(loss_adaptation):
    member = Member(loss_adaptation=loss_adaptation, token_pacing=0)
    member.send(bytes(500_000))
    for _ in range(3):
        member.visit()
    assert len(member.sent(Mcast)) > 17
    last = member.token.seq - member.base
    member.visit_lacking(last, has=last - 1)
    member.visit()
    assert len(member.sent(Mcast)) == 17


def test_successful_retransmits_postpone_idle_hold():
    member = with_frames_sent(16, node=1, seqno_unchanged_const=10)
    assert all(member.visit_lacking(has + 1, has=has) for has in range(15))
    assert [member.visit_lacking(15, has=14) for _ in range(11)] == [True] * 10 + [False]


def test_ring_that_has_lost_an_idle_token_holds_the_next_one_sooner():
    member = Member(node=1)
    member.visit(after=member.config.token_retransmit)
    member.send(b"work")
    assert [member.visit() for _ in range(12)].index(False) < 10


def until_next_token(member):
    """Run the timers until the token has been retransmitted once more; returns the hold cancels that were sent with it."""
    for _ in range(10):
        if member.wait(member.ring.next_timer() - member.now):
            return len(member.sent(TokenHoldCancel))
    raise AssertionError("the token is not retransmitted")


def busy():
    """A member that has just sent a message."""
    return with_frames_sent(1)


def test_late_token_is_retransmitted_at_doubling_intervals():
    member = busy()
    token = member.token
    first, *others = member.wait(0.09)
    assert 0.004 < first < 0.005
    assert others == pytest.approx([3 * first, 7 * first, 15 * first])
    assert member.sent(OrfToken) == [token] * 4


def test_second_retransmit_of_a_token_starts_a_survey_of_the_links():
    member, reports = busy(), []
    for _ in range(2):
        until_next_token(member)
        reports.append(member.loss_reports())
    assert reports == [[], [False]]


def test_the_third_retransmit_of_a_token_and_every_later_one_cancels_a_hold():
    member = busy()
    assert [until_next_token(member) for _ in range(4)] == [0, 0, 1, 1]


def test_idle_token_is_retransmitted_no_sooner_than_by_corosync():
    member = Member()
    assert member.wait(member.config.token_retransmit - 0.001) == []
    assert len(member.wait(0.002)) == 1


def test_own_message_gets_a_lost_idle_token_moving():
    member = Member()
    member.wait(0.05)
    member.send(b"work")
    assert member.wait(0.001)
    assert member.sent(TokenHoldCancel)


def test_another_members_message_gets_a_lost_idle_token_moving():
    member = Member()
    member.wait(0.05)
    member.receive(TokenHoldCancel(0, 3, 0, *member.ring.ring_id))
    assert member.wait(0.001)


def behind_a_limiter(member, seconds):
    """Return every token late, while node 3 keeps lacking a frame. Return the early retransmits of the last one."""
    for _ in range(round(seconds / 0.05)):
        member.visit_lacking(1)
        early = member.wait(0.05)
    return len(early)


def test_early_retransmits_stop_for_a_while_if_no_missing_frame_arrives():
    member = with_frames_sent(1, stall_recovery=0, seqno_unchanged_const=1000)
    assert behind_a_limiter(member, 0.5) > 0
    assert behind_a_limiter(member, 1.0) == 0
    for _ in range(3):
        member.visit(aru=member.base + 1, aru_addr=0, rtr=())
    member.now += SHORTEST_SECONDS
    member.send(b"work")
    member.visit()
    assert member.wait(member.config.token_retransmit - 0.001)


@pytest.mark.parametrize(("seconds", "adapts"), [(0.8, True), (1.2, False)])
def test_adaptation_stops_for_a_missing_frame_although_the_token_is_punctual(seconds, adapts):
    member = with_frames_sent(1, stall_recovery=0, seqno_unchanged_const=1000)
    for _ in range(round(seconds / 0.002)):
        member.visit_lacking(1, after=0.002)
    assert bool(member.wait(0.05)) == adapts


@pytest.mark.parametrize(("limited", "shrinks"), [(0.0, True), (1.5, False)])
def test_peers_retransmits_shrink_new_frames_except_behind_a_limiter(limited, shrinks):
    member = with_frames_sent(4, netmtu=65536, stall_recovery=0, adaptive_window=0, seqno_unchanged_const=1000)
    if limited:
        behind_a_limiter(member, limited)
        for _ in range(20):  # The frames regain their size.
            member.visit(after=0.3, aru=member.base + 4, aru_addr=0, rtr=())
    member.send(bytes(4 * FULL_FRAME - 500))
    member.visit()
    frames = member.sent(Mcast)
    for frame in frames * 3:
        member.receive(frame)
    assert (new_frame_size(member) < FULL_FRAME) == shrinks


def test_a_hold_cancel_is_repeated_with_the_first_retransmit_of_the_token():
    member = Member(seqno_unchanged_const=10)
    for _ in range(10):
        member.visit()
    member.send(b"work")
    assert member.wait(0.001) == []
    assert len(member.sent(TokenHoldCancel)) == 1
    assert until_next_token(member) == 1


@pytest.mark.parametrize("settings", [{"token_retransmit": 238}, {"loss_adaptation": 0}])
def test_only_the_regular_timer_retransmits_if_it_is_configured_or_adaptation_is_off(settings):
    member = Member(**settings)
    assert member.wait(0.5) == pytest.approx([0.238, 0.476])
    assert member.loss_reports() == []


@pytest.mark.pure
def test_only_the_regular_timer_retransmits_beside_a_corosync_member(monkeypatch):
    """A duplicate token makes Corosync free frames too early, and so can a hold cancel: its representative answers with one."""
    count = capabilities.count
    monkeypatch.setattr(capabilities, "count", lambda mine, token: count(mine, token)._replace(retrans_flg=2))
    member = busy()
    regular = member.config.token_retransmit
    assert member.wait(3.5 * regular) == pytest.approx([regular, 2 * regular, 3 * regular])
    assert member.sent(TokenHoldCancel) == []


def test_a_hold_cancel_brings_no_early_retransmit_behind_a_limiter():
    member = with_frames_sent(1, stall_recovery=0, seqno_unchanged_const=1000)
    behind_a_limiter(member, 1.5)
    member.receive(TokenHoldCancel(0, 3, 0, *member.ring.ring_id))
    assert member.wait(0.05) == []


def test_suspensions_grow_while_the_limiter_stays_and_start_over_after_a_calm():
    suspension, lengths, now = Suspension(), [], 0.0
    for calm in [0.0] * 20 + [2 * SHORTEST_SECONDS]:
        now += calm
        for _ in range(20):
            suspension.visited(True, True, now := now + LONGEST_ROTATION_SECONDS)
        began = now
        for _ in range(round(LONGEST_SECONDS) + 1):
            if suspension.active:
                suspension.visited(False, False, now := now + 1)
        lengths.append(now - began)
    assert [lengths[0], *lengths[-2:]] == pytest.approx([SHORTEST_SECONDS, LONGEST_SECONDS, SHORTEST_SECONDS], abs=1)


@pytest.mark.pure
@pytest.mark.parametrize(("knet", "brief"), [(True, BRIEF_HOLDS), (False, 0)])
def test_the_first_holds_are_brief_on_knet_while_a_member_lacks_frames(knet, brief):
    member = with_frames_sent(1, node=1, stall_recovery=0, seqno_unchanged_const=10)
    member.ring._state.fragmenting = knet
    holds = [member.wait(member.config.hold)[0] for _ in range(20) if not member.visit_lacking()]
    assert holds[: brief + 1] == pytest.approx([BRIEF_HOLD] * brief + [member.config.hold])


def test_repeats_of_a_commit_token_are_not_postponed_by_each_request_for_them():
    slot = TokenSlot(1, derive({}, 2), EffectQueue(1))
    slot.send(b"commit token", 2, 0.0)
    for now in (0.0, REPEAT / 2):
        slot.repeat(True, now)
    assert slot.nearest() == REPEAT
