"""ARP replies from several interfaces of one host do not count as a duplicate address."""

import socket
from unittest.mock import MagicMock

import pytest

from corosyncctl.diagnose.collect import network

OWN, SECOND, PEER, PEERS_SECOND, STRANGER = (bytes([2, 0, 0, 0, 0, number]) for number in range(5))
HERE, THERE = "10.0.0.1", "10.0.0.2"


@pytest.mark.parametrize(
    ("replies", "expected"),
    [
        ({THERE: [PEER]}, []),
        ({THERE: [PEER, STRANGER]}, [THERE]),
        ({HERE: [STRANGER]}, [HERE]),
        ({HERE: [SECOND], THERE: [PEER, PEERS_SECOND]}, []),
        ({HERE: [SECOND], THERE: [PEER, PEERS_SECOND, STRANGER]}, [THERE]),
    ],
)
def test_each_node_may_have_as_many_cards_on_the_segment_as_this_host(monkeypatch, replies, expected):
    packets = [
        network._ARP.pack(1, 0x0800, 6, 4, 2, mac, socket.inet_aton(address), OWN, bytes(4))
        for address, macs in replies.items()
        for mac in macs
    ]
    card = MagicMock(getsockname=lambda: ("eth0", 0, 0, 1, OWN), recv=lambda _size: packets.pop())
    card.__enter__.return_value = card
    monkeypatch.setattr(network.socket, "socket", lambda *_: card)
    monkeypatch.setattr(network.socket, "if_nameindex", lambda: [(1, OWN), (2, SECOND)])
    monkeypatch.setattr(network, "_mac", lambda mac: mac)
    monkeypatch.setattr(network.select, "select", lambda *_: (packets,))
    assert list(network.duplicates("eth0", [HERE, THERE], {HERE})) == expected
