"""A spaced frame leaves evenly and on time, and nothing overtakes it."""

from corosyncd.knet.packets import PacketType
from corosyncd.knet.spacer import WAITING_LIMIT
from tests.support.knet_network import Network, frame

LARGE, TOKEN = frame(bytes(60_000)), frame(b"token")


def spacing(seconds):
    network = Network(nodes=3)
    network.run(10.0)
    node = network.nodes[1]
    node.packet_loss(False, network.now, seconds)
    node.send([LARGE], 2, TOKEN)
    return node, network.now


def data(node):
    datagrams, node.datagrams = node.datagrams, []
    return [packet for each in datagrams for packet in each.packets if packet[1] == PacketType.DATA]


def test_packets_leave_one_at_a_time_and_the_token_follows():
    node, began = spacing(0.1)
    steps = [data(node)]
    while node.next_timer < began + 0.102:
        node.handle_timer(node.next_timer)
        steps.append(data(node))
    *earlier, last = filter(None, steps)
    assert [len(step) for step in earlier] == [1] * 83  # 42 fragments for each peer.
    assert [packet.endswith(b"token") for packet in last] == [False] * 85 + [True]  # The last one, and the burst.
    node.send([LARGE])
    assert len(data(node)) == 84


def test_late_timer_catches_up():
    node, began = spacing(0.1)
    node.handle_timer(began + 0.2)
    assert len(data(node)) == 2 * 84 + 1


def test_waiting_sends_are_limited_and_none_is_dropped():
    node, _ = spacing(0.1)
    for _ in range(WAITING_LIMIT - 1):
        assert data(node) == []
        node.send([], 2, TOKEN)
    assert len(data(node)) == 2 * 84 + WAITING_LIMIT
