"""Rules of docs/protocol/knet.md for failure paths and counters."""

from corosyncd.daemon.runtime.knet_keys import handle_keys, node_keys
from corosyncd.knet.packets import fragments
from tests.support.knet_network import Network, address, crypto, frame


def test_message_that_cannot_be_decompressed_is_logged():
    network = Network()
    network.run(2.0)
    lzo2 = fragments(b"packed", 1, 1, payload=100, to_all=True, compression=4)
    assert network.nodes[2].receive(lzo2, address(0, 1), network.now) == []
    network.run(0.01)
    assert "cannot be decompressed" in network.notices[2][-1]


def test_link_that_passes_only_pings_carries_no_data_until_it_is_repaired():
    network = Network(links=2)
    network.lose = lambda link, sender, receiver, packet: link == 1 and len(packet) > 200
    network.run(30.0)
    network.nodes[1].send([frame(bytes(400))])
    network.run(0.01)
    assert network.frames[2] == [frame(bytes(400))]
    network.lose = lambda *_: False
    network.run(2.0)
    assert [link.number for link in network.nodes[1].hosts[2].active_links] == [1]


def test_refused_link_stays_up_if_the_firewall_reopens_within_the_grace_period():
    network = Network()
    network.run(2.0)
    link = network.nodes[1].hosts[2].links[0]
    link.ping_at = network.now + 10
    network.nodes[1].port_refused(0, address(0, 2), network.now)
    network.run(0.9)
    assert link.connected


def test_own_stall_takes_no_link_down():
    network = Network()
    network.run(15.1)
    network.now += 3.0
    network.run(0.1)
    assert network.nodes[1].hosts[2].links[0].connected


def test_compressed_messages_are_counted():
    network = Network(keys={1: crypto(), 2: crypto()}, compression="zlib")
    network.run(2.0)
    large = frame(bytes(1000))
    network.nodes[1].send([large, frame(b"")])
    network.run(0.01)
    sent, received = (
        {name.removeprefix("stats.knet.handle."): value.python() for name, value in handle_keys(node).items()}
        for node in network.nodes.values()
    )
    assert sent["tx_compressed_packets"] == received["rx_compressed_packets"] == sent["tx_uncompressed_packets"] == 1
    assert sent["tx_compressed_original_bytes"] == received["rx_compressed_original_bytes"] == len(large)
    assert 0 < sent["tx_compressed_size_bytes"] == received["rx_compressed_size_bytes"] < 100
    assert node_keys(network.nodes[1], 1, 0.0)["stats.knet.node1.link0.down_count"].python() == 0
