"""Each ring problem is logged once, with the affected node, the cause and the remedy."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from corosyncd.daemon.runtime.network_monitor import ISOLATION_WARNING_DELAY, NetworkMonitor
from corosyncd.log.api import THROTTLE_SECONDS
from corosyncd.log.event import LogEvent
from corosyncd.totem.diagnostics import (
    JOINS,
    LATE_FRAMES,
    MAXIMUM_LACKING,
    REPEATED_FRAMES,
    TOKEN_LOSSES,
    UNREADABLE,
    Diagnostics,
)
from corosyncd.totem.effects import EffectQueue
from corosyncd.totem.events import Configuration, ConfigurationKind, RingId
from corosyncd.totem.messages.sort_queue import SortQueue
from corosyncd.totem.wire import MAXIMUM_NODES, ORDINARY, FrameType, Reason, encode_memb_join, memb_join
from corosyncd.transport.datagrams import Counters
from tests.support.totem_cluster import Cluster
from tests.support.totem_frames import Mcast, encode

pytestmark = pytest.mark.extensive

SMALL, LARGE = b"s" * 40, b"l" * 1200


def warnings(cluster: Cluster, node: int) -> list[str]:
    return [notice.text for notice in cluster[node].notices if notice.level in ("warning", "error")]


def formed(count: int, settings: dict[str, int] | None = None) -> Cluster:
    cluster = Cluster(count, settings)
    cluster.form()
    for node in cluster.nodes.values():
        node.notices.clear()
    return cluster


def send(cluster: Cluster, node: int, body: bytes, times: int) -> None:
    for _ in range(times):
        cluster[node].send(body)
        cluster.run(0.05)


def test_frames_that_come_only_when_asked_for_name_their_originator() -> None:
    cluster = formed(3)
    cluster.passes = lambda sender, receiver, frame: (
        not ((sender, receiver) == (2, 3) and frame[3] == FrameType.MCAST and frame[5] == 2)
    )
    send(cluster, 2, SMALL, 2 * LATE_FRAMES)
    (text,) = warnings(cluster, 3)
    assert text.startswith(f"{LATE_FRAMES} frames from node 2 in ")
    assert "node 3 (this node) only as retransmits" in text
    assert "net.core.rmem_max" in text
    assert warnings(cluster, 1) == warnings(cluster, 2) == []


def test_long_frames_that_are_lost_while_short_ones_pass_name_the_mtu() -> None:
    cluster = formed(3)
    cluster.passes = lambda sender, receiver, frame: not ((sender, receiver) == (2, 3) and len(frame) > 1000)
    for _ in range(2 * LATE_FRAMES):
        send(cluster, 2, SMALL, 1)
        send(cluster, 2, LARGE, 1)
    (text,) = warnings(cluster, 3)
    assert text.startswith(f"{LATE_FRAMES} frames from node 2 in ")
    assert "path MTU is smaller than totem.netmtu" in text
    assert "ping -M do" in text


def test_the_warning_of_frames_that_never_arrive_names_the_largest_one_that_did() -> None:
    cluster = formed(2)
    cluster.passes = lambda sender, receiver, frame: not (receiver == 2 and len(frame) > 1000)
    cluster[1].send(LARGE)
    for _ in range(40):
        send(cluster, 1, SMALL, 1)
        cluster.run(0.2)
    (text,) = warnings(cluster, 2)
    assert text.startswith("Node 2 (this node) has requested 1 frames")
    assert "path MTU" in text
    assert "Retransmit List" not in text


def test_the_third_token_loss_without_a_missing_member_is_logged() -> None:
    cluster = formed(3)
    for _ in range(TOKEN_LOSSES):
        assert warnings(cluster, 2) == []
        cluster.passes = lambda sender, receiver, frame: frame[3] != FrameType.ORF_TOKEN
        cluster.run(cluster.parameters.token + 0.01)
        cluster.passes = lambda sender, receiver, frame: True
        cluster.run_until(lambda: cluster.formed((1, 2, 3)))
    # Node 2 is the one whose timer expires; the others only follow it.
    (text,) = warnings(cluster, 2)
    assert "no member left (nodes 1, 2, 3)" in text
    assert "raise totem.token" in text


def test_the_other_members_log_a_node_that_reports_that_it_fails_to_receive() -> None:
    cluster = formed(3)
    join = encode_memb_join(memb_join(sender=3, ring_seq=cluster[1].ring.ring_id.sequence, proc=(1, 2, 3), failed=(3,)))
    cluster[1].ring.receive(join, 0, cluster.now)
    cluster[1].ring.receive(join, 0, cluster.now)
    cluster[1].act()
    (text,) = warnings(cluster, 1)
    assert text.startswith("node 3 receives the token but no frames")


def diagnostics() -> tuple[Diagnostics, Callable[[], list[str]]]:
    effects = EffectQueue(1)
    return Diagnostics(1, effects), lambda: [output.text for output in effects.drain() if isinstance(output, LogEvent)]


def test_no_ring_warning_separates_silent_from_disagreeing() -> None:
    found, told = diagnostics()
    found.no_ring(4, (2, 3), {2}, 1.0)
    (text,) = told()
    assert "Totem is unable to form a cluster" in text
    assert "Nothing is received from node 3" in text
    assert "No consensus with node 2" in text


FLOODS: dict[str, tuple[Callable[[Diagnostics, float], None], int, str]] = {
    "frames that come twice": (lambda found, now: found.repeated(7, now), REPEATED_FRAMES, "Node 7 is flooding the ring: "),
    "joins": (lambda found, now: found.joined(7, now), JOINS, "Node 7 is flooding the ring: "),
    "foreign datagrams": (lambda found, now: found.unreadable(Reason.MAGIC, now), UNREADABLE, "10 datagrams in "),
    "different protocol version": (lambda found, now: found.unreadable(Reason.VERSION, now), UNREADABLE, "10 datagrams in "),
}


@pytest.mark.parametrize("kind", FLOODS)
def test_a_flood_is_logged_once_however_long_it_lasts(kind: str) -> None:
    event, threshold, beginning = FLOODS[kind]
    found, told = diagnostics()
    for number in range(threshold - 1):
        event(found, number * 1e-4)
    assert told() == []
    for number in range(3 * threshold):
        event(found, 0.5 + number * 1e-4)
    (text,) = told()
    assert text.startswith(beginning)
    for number in range(threshold):
        event(found, 1.0 + THROTTLE_SECONDS + number * 1e-4)
    (text,) = told()
    assert "similar messages suppressed" in text


def test_as_many_events_over_a_long_time_are_no_flood() -> None:
    found, told = diagnostics()
    for number in range(3 * UNREADABLE):
        found.unreadable(Reason.MAGIC, number * 5.0)
    assert told() == []


def network_monitor(*listed: int) -> tuple[NetworkMonitor, Counters, Callable[[], list[str]]]:
    cluster = Cluster(1)
    ring, counters = cluster[1].ring, Counters()
    return (
        NetworkMonitor(ring, counters, lambda: listed, 5405),
        counters,
        lambda: [output.text for output in ring.outputs() if isinstance(output, LogEvent)],
    )


def regular(*members: int) -> Configuration:
    return Configuration(ConfigurationKind.REGULAR, RingId(1, 8), members, members, ())


def test_an_unlisted_host_that_sends_to_the_port_is_logged_with_its_address() -> None:
    watched, counters, told = network_monitor(1, 2)
    watched.check(1.0)
    assert told() == []
    counters.foreign_source, counters.foreign_address = 5, "192.0.2.7"
    watched.check(2.0)
    counters.foreign_source = 9
    watched.check(3.0)
    (text,) = told()
    assert "from 192.0.2.7 are dropped" in text
    assert "5405" in text


def test_refused_sends_are_logged_with_the_error_of_the_host() -> None:
    watched, counters, told = network_monitor(1, 2)
    counters.send_unreachable, counters.unreachable_reason = 1, "Operation not permitted"
    watched.check(1.0)
    (text,) = told()
    assert "Operation not permitted" in text


def test_a_member_that_the_node_list_lacks_is_named() -> None:
    watched, _, told = network_monitor(1, 2)
    watched.configuration(regular(1, 2), 1.0)
    assert told() == []
    watched.configuration(regular(1, 2, 9), 2.0)
    (text,) = told()
    assert "node list: node 9." in text


def test_a_node_that_stays_alone_logs_the_nodes_that_it_does_not_reach() -> None:
    watched, _, told = network_monitor(1, 2, 3)
    watched.configuration(regular(1), 1.0)
    watched.check(ISOLATION_WARNING_DELAY)
    assert told() == []
    watched.check(ISOLATION_WARNING_DELAY + 1.0)
    (text,) = told()
    assert "no ring with nodes 2, 3" in text
    watched.configuration(regular(1, 2), 40.0)
    watched.check(40.0 + 2 * THROTTLE_SECONDS)
    assert told() == []


def test_requests_that_a_node_has_no_room_to_serve_are_not_its_own_losses() -> None:
    cluster = formed(2, {"max_messages": 2, "window_size": 2})
    cluster.passes = lambda sender, receiver, frame: frame[3] != FrameType.MCAST
    cluster[1].send(*[LARGE] * 20)
    cluster.run(0.05)
    assert warnings(cluster, 1) == []


class Receiver:
    """The diagnostics of node 1, and its sort queue."""

    def __init__(self):
        self.effects = EffectQueue(1)
        self.diagnostics = Diagnostics(1, self.effects)
        self.queue = SortQueue(RingId(1, 5), ())

    def receive(self, node, payload=b"", *, late=False):
        seq = self.queue.high_seq + 1
        self.diagnostics.lacks([seq] if late else [], 1.0)
        frame = encode(Mcast(ORDINARY, node, 0, node, seq, 0, *self.queue.ring_id, 0, 0, payload))
        self.queue.insert(seq, frame)
        return len(frame)

    def check(self, now):
        """Return the fields of the warnings, with a timeout of one second."""
        self.diagnostics.check(self.queue, 1.0, now)
        return [dict(event.fields) for event in self.effects.drain()]


def test_missing_frames_are_tracked_only_up_to_a_limit():
    receiver = Receiver()
    receiver.diagnostics.lacks(range(1, 2 * MAXIMUM_LACKING), 1.0)
    assert [warning["frames"] for warning in receiver.check(3.0)] == [MAXIMUM_LACKING]


def test_a_frame_that_arrived_and_was_released_is_no_longer_missing():
    receiver = Receiver()
    receiver.receive(2, late=True)
    receiver.queue.frames.clear()
    assert receiver.check(3.0) == []
    assert not receiver.diagnostics.lacking


def test_frame_sizes_are_sampled_for_a_limited_number_of_originators():
    receiver = Receiver()
    (size,) = {receiver.receive(node, SMALL) for node in range(2, 2 + MAXIMUM_NODES)}
    receiver.receive(9999, LARGE)
    receiver.diagnostics.lacks([receiver.queue.high_seq + 1], 1.0)
    assert [warning["largest_received"] for warning in receiver.check(3.0)] == [size]


def test_late_frames_are_counted_for_a_limited_number_of_originators():
    receiver = Receiver()
    for node in [*range(2, 2 + MAXIMUM_NODES), *[9999] * LATE_FRAMES, *[2] * LATE_FRAMES]:
        receiver.receive(node, late=True)
    assert [warning["node"] for warning in receiver.check(1.0)] == [2]
