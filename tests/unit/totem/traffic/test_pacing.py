"""Token pacing: which clients it batches, and which it must leave alone."""

from itertools import pairwise

import pytest

from corosyncd.totem.traffic.pacing import PERIOD, Pacing
from corosyncd.totem.wire import OrfToken, Reason, RetransmitRequest
from tests.support.totem_cluster import formed, inject, last_token
from tests.unit.totem.scripted_ring import Member

ROTATION = 0.0005
SECONDS = 60.0


def run(messages_in):
    """``messages_in(seconds)`` gives the messages of a rotation. Returns their rate, and the share of the time spent pacing."""
    pacing, now, messages, paced = Pacing(), 0.0, 0, 0.0
    while now < SECONDS:
        rotation = max(ROTATION, pacing.until - now)
        now += rotation
        paced += rotation * (rotation > ROTATION)
        pacing.count(batch := messages_in(rotation))
        messages += batch
        pacing.visited(messages, now)
    return messages / now, paced / now


def test_a_stream_that_rotations_starve_is_paced():
    rate, share = run(lambda seconds: 2 + round(100_000 * (seconds - ROTATION)))
    assert share > 0.97
    assert rate > 75_000


@pytest.mark.extensive
def test_a_request_reply_client_is_never_paced():
    assert run(lambda seconds: 1)[1] == 0


@pytest.mark.parametrize("window", [2, 64, 400])
@pytest.mark.extensive
def test_a_client_with_a_window_loses_almost_nothing(window):
    assert run(lambda seconds: window)[0] > 0.99 * window / ROTATION


@pytest.mark.extensive
def test_a_sender_with_a_fixed_rate_is_rarely_delayed():
    assert run(lambda seconds: round(20_000 * seconds))[1] < 0.03


def test_the_ring_holds_the_token_for_one_period_and_keeps_the_order():
    cluster = formed(3)
    sender = cluster[2]
    sender.sent.clear()
    bodies = [b"%d" % number for number in range(800)]
    for start in range(0, len(bodies), 2):
        sender.send(*bodies[start : start + 2])
        cluster.run(0.00005)
    rotations = [later - earlier for earlier, later in pairwise(time for time, receiver, _ in sender.sent if receiver)]
    assert max(rotations) == pytest.approx(PERIOD, abs=0.0002)
    cluster.run(0.01)
    assert cluster[1].messages == [(2, body) for body in bodies]


@pytest.mark.parametrize("size", [64, 1000, 100_000])
def test_every_members_messages_count_once_whatever_their_size(size):
    cluster = formed(3)
    delivery = cluster[1].ring._state.delivery
    before = delivery.delivered
    for node in (1, 2):
        cluster[node].send(*[bytes(size)] * 5)
    cluster.run(0.5)
    assert delivery.delivered - before == 10


@pytest.mark.parametrize(("requests", "held"), [(0, True), (1, False)])
def test_a_token_with_a_retransmit_request_is_not_held(requests, held):
    cluster = formed(3)
    cluster.run(0.3)
    token = last_token(cluster, 2)
    request = RetransmitRequest(*cluster[2].ring.ring_id, token.seq + 1)
    cluster[2].ring._state.traffic.pacing.until = cluster.now + PERIOD
    cluster[2].sent.clear()
    inject(cluster, 2, token._replace(token_seq=token.token_seq + 100, rtr=(request,) * requests))
    assert (not cluster[2].sent) is held


def streaming(**settings):
    """A member whose client sends two messages per rotation, and whether a token has had to wait for that."""
    member = Member(**settings)
    for _ in range(100):
        member.send(b"one", b"two")
        if not member.visit():
            assert member.wait(0.002) == pytest.approx([0.0015])
            return member, True
    return member, False


@pytest.mark.parametrize("token_pacing", [False, True])
def test_the_token_waits_only_with_token_pacing(token_pacing):
    assert streaming(token_pacing=token_pacing)[1] is token_pacing


@pytest.mark.parametrize(("size", "held"), [((128 << 10) - 1, True), (128 << 10, False)])
def test_the_token_does_not_wait_once_128_kib_are_queued(size, held):
    member, _ = streaming(netmtu=65536)
    member.send(bytes(size - 7))  # The group header and the length field count too.
    assert member.visit() is not held


@pytest.mark.parametrize(("frames", "held"), [(49, True), (50, False)])
def test_the_token_does_not_wait_once_a_window_of_frames_is_queued(frames, held):
    member, _ = streaming()
    member.send(bytes(frames * member.config.net_mtu - 700))
    assert member.visit() is not held


def test_a_waiting_token_is_dropped_if_a_frame_beyond_its_seq_arrives():
    member = Member()
    member.ring._state.traffic.pacing.until = member.now + 0.002
    assert not member.visit()
    member.receive_message(1, 10)
    member.wait(0.002)
    assert member.ring.statistics.dropped[Reason.TOKEN_RANGE] == 1
    assert not member.sent(OrfToken)
