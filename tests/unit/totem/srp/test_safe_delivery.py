"""Safe delivery in the ring: when a safe message is delivered, and how it is marked when the ring changes."""

import pytest

from corosyncd.totem import wire
from corosyncd.totem.events import ConfigurationKind, Group, Queue
from corosyncd.totem.wire import FrameType
from tests.support.totem_cluster import Cluster, formed
from tests.support.totem_frames import classify

TRANSITIONAL, REGULAR = ConfigurationKind.TRANSITIONAL, ConfigurationKind.REGULAR


def is_data(frame):
    return classify(frame)[0] is FrameType.MCAST


def send_safe(node, *bodies):
    node.ring.submit(Group.ENGINES, bodies, Queue.SAFE)


def story(node, start):
    return [getattr(item, "kind", item) for item in node.trace[start:]]


def test_a_safe_message_and_all_behind_it_wait_for_the_last_member():
    cluster = formed(3)
    cluster.passes = lambda sender, receiver, frame: receiver != 3 or not is_data(frame)
    cluster[1].send(b"before")
    send_safe(cluster[1], b"safe")
    cluster[1].send(b"behind")
    cluster.run(0.05)
    assert cluster[1].messages == cluster[2].messages == [(1, b"before")]
    cluster.passes = lambda sender, receiver, frame: True
    cluster.run(1.0)
    for node in cluster.nodes.values():
        assert node.messages == [(1, b"before"), (1, b"safe"), (1, b"behind")]
        assert node.marked == []


def test_the_sender_delivers_after_one_rotation():
    cluster = formed(3)
    sender = cluster[2]
    send_safe(sender, b"safe")
    sent = sender.ring.statistics.mcast_tx
    cluster.run_until(lambda: sender.ring.statistics.mcast_tx > sent)
    visits = sender.ring.statistics.orf_token_rx
    cluster.run_until(lambda: bool(sender.messages))
    assert sender.ring.statistics.orf_token_rx == visits + 1


@pytest.mark.extensive
def test_a_message_that_a_failed_member_lacked_is_transitional():
    cluster = formed(3)
    starts = {number: len(cluster[number].trace) for number in (1, 2)}
    cluster.passes = lambda sender, receiver, frame: receiver != 3 or not is_data(frame)
    send_safe(cluster[1], b"safe")
    cluster[1].send(b"agreed")
    cluster.run(0.05)
    cluster.kill(3)
    cluster.run_until(lambda: cluster.formed((1, 2)))
    for number, start in starts.items():
        assert story(cluster[number], start) == [TRANSITIONAL, (1, b"safe"), (1, b"agreed"), REGULAR]
        assert cluster[number].marked == [(Group.TRANSITIONAL, b"safe")]


def uncounted(frame):
    """The commit token as it leaves an upstream node, which does not count itself."""
    token = wire.decode_commit_token(frame)
    return wire.encode_commit_token(token._replace(retrans_flg=0))


@pytest.mark.parametrize("mixed", [False, True])
def test_a_member_that_has_delivered_vouches_for_a_message_unless_it_may_be_upstream(mixed, monkeypatch):
    cluster = formed(3)
    start = len(cluster[2].trace)
    send_safe(cluster[1], b"safe")
    queue = cluster[1].ring._state.queue
    stable = queue.stable
    cluster.passes = lambda sender, receiver, frame: queue.stable == stable  # Only node 1 learns that all have it.
    cluster.run_until(lambda: bool(cluster[1].messages))
    assert cluster[2].messages == []
    cluster.kill(3)
    cluster.passes = lambda sender, receiver, frame: True

    def transmit(sender, receiver, frame):
        kind = classify(frame)[0]
        if kind is not FrameType.ORF_TOKEN or cluster[sender].ring.ring_id != old_ring:
            Cluster.transmit(cluster, sender, receiver, uncounted(frame) if mixed and kind is FrameType.COMMIT_TOKEN else frame)

    old_ring = cluster[1].ring.ring_id
    monkeypatch.setattr(cluster, "transmit", transmit)
    cluster.run_until(lambda: cluster.formed((1, 2)))
    expected = [TRANSITIONAL, (1, b"safe"), REGULAR] if mixed else [(1, b"safe"), TRANSITIONAL, REGULAR]
    assert story(cluster[2], start) == expected


def test_a_message_that_a_new_member_cannot_get_is_marked():
    cluster = Cluster(3)
    cluster.start((1, 2))
    cluster.run_until(lambda: cluster.formed((1, 2)))
    large = bytes(500_000)
    send_safe(cluster[1], large, b"small")
    sent = cluster[1].ring.statistics.mcast_tx
    cluster.run_until(lambda: cluster[1].ring.statistics.mcast_tx > sent)
    cluster.start((3,))
    cluster.run_until(lambda: all((1, b"small") in node.messages for node in cluster.nodes.values()))
    assert cluster[3].messages == [(1, b"small")]
    assert cluster[1].marked == cluster[2].marked == [(Group.INTERRUPTED, large)]


def test_a_safe_message_that_fits_a_frame_is_not_split():
    cluster = formed(2)
    cluster[1].sent.clear()
    send_safe(cluster[1], *[bytes(1000)] * 3)
    cluster.run(1.0)
    frames = [frame for _, _, frame in cluster[1].sent if is_data(frame)]
    assert [frame[wire.ORDINARY_MCAST.offsets["packed_fragmented"]] for frame in frames] == [0, 0, 0]
