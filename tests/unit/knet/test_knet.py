"""Knet cores connected to each other: links, messages, keys, lossy paths and black holes."""

from __future__ import annotations

import random

import pytest
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CBC

from corosyncd.knet.config import LinkMode
from corosyncd.knet.crypto import BLOCK, Crypto
from corosyncd.knet.packets import DATA, PacketType, fragments, read_common, read_data
from tests.support.knet_network import Network, address, crypto, frame

LARGE = frame(random.Random(1).randbytes(65_000))


def test_a_header_is_read_as_its_layout_says() -> None:
    packet = DATA.pack(1, 2, 0x0304, 0x0506, 7, 8, 9, 10, 11)
    assert read_common(packet) == (2, 0x0304)
    assert read_data(packet) == (0x0506, 7, 9, 11)


def test_each_salt_is_made_of_random_bytes_of_its_own() -> None:
    key = bytes(range(128))
    sender = Crypto("aes256", "sha256", key, random.Random(1).randbytes)
    sealed = [packet for count in (*[1] * 20, 15, 2, 47, 1) for packet in sender.seal([b"same"] * count)]
    # Salts would differ even without random bytes, but could be predicted. One decryption of all shows what went into them.
    decrypt = Cipher(AES(key[:32]), CBC(bytes(BLOCK))).decryptor().update
    assert len({decrypt(packet[: -sender.overhead.digest])[:BLOCK] for packet in sealed}) == len(sealed)
    assert sender.open(sealed) == [b"same"] * len(sealed)


@pytest.mark.parametrize("cipher", ["aes256", "none"])
@pytest.mark.parametrize("size", [1, BLOCK - 1, BLOCK, BLOCK + 1])
def test_a_lone_packet_is_sealed_and_opened_like_one_of_a_batch(cipher: str, size: int) -> None:
    sender, receiver, packet = crypto(cipher=cipher), crypto(cipher=cipher), b"x" * size
    assert receiver.open(sender.seal([packet]) + sender.seal([packet])) == [packet, packet]
    assert [receiver.open([sealed]) for sealed in sender.seal([packet, packet])] == [[packet], [packet]]


def test_a_bad_lone_datagram_is_rejected_and_spoils_no_later_one() -> None:
    sender, receiver = crypto(), crypto()
    (genuine,) = sender.seal([b"token"])
    (signed_partial_block,) = crypto(cipher="none").seal([bytes(2 * BLOCK + 1)])
    for bad in (b"", genuine[:20], genuine[:-1] + bytes([genuine[-1] ^ 1]), signed_partial_block):
        assert receiver.open([bad]) == [None]
        assert receiver.open([genuine]) == [b"token"]


def test_a_link_carries_messages_after_its_third_answered_ping() -> None:
    network = Network(nodes=3)
    network.run(0.3)
    network.nodes[1].send([frame(b"too early")])
    network.run(0.6)
    network.nodes[1].send([frame(b"one"), frame(b"two")])
    network.run(0.1)
    assert network.frames == {1: [], 2: [frame(b"one"), frame(b"two")], 3: [frame(b"one"), frame(b"two")]}


@pytest.mark.parametrize(
    ("links", "outage", "quick"), [(1, 2.0, True), (2, 2.0, False), (1, 12.0, False)], ids=["last link", "redundant", "long ago"]
)
def test_only_a_host_that_has_just_lost_its_last_link_is_back_after_one_tick(links, outage, quick):
    network = Network(links=links)
    network.run(15.0)
    network.lose = lambda link, sender, receiver, packet: link == 0
    network.run(outage)
    link = network.nodes[1].hosts[2].links[0]
    assert not link.connected
    network.lose = lambda link, sender, receiver, packet: False
    network.run(0.21)
    assert link.connected is quick


@pytest.mark.parametrize("links", [1, 2])
def test_pongs_do_not_add_up_across_outages(links):
    network = Network(links=links)
    network.run(15.0)
    for _ in range(5):
        network.lose = lambda link, sender, receiver, packet: link == 0
        network.run(8.0)
        network.lose = lambda link, sender, receiver, packet: False
        network.run(0.5)
    link = network.nodes[1].hosts[2].links[0]
    assert (link.connected, link.up_count, link.down_count) == (False, 1, 2)
    assert sum("no response" in text for text in network.notices[1]) == 1
    network.run(0.8)
    assert link.connected


@pytest.mark.parametrize("phase", [0.0, 0.05, 0.1, 0.15, 0.2])
@pytest.mark.parametrize("lost", [{PacketType.PING}, {PacketType.PONG}, set(PacketType)], ids=["pings", "pongs", "all"])
def test_a_node_that_hears_nothing_can_still_send_for_as_long_as_it_expects(phase, lost):
    network = Network()
    network.run(15.0 + phase)
    knet = network.nodes[1]
    assert knet.reliable_until({1, 2}) > network.now
    network.lose = lambda link, sender, receiver, packet: receiver == 1 and read_common(packet)[0] in lost
    network.run(knet.reliable_until({1, 2}) - network.now)
    network.run(max(0.0, knet.reliable_until({1, 2}) - network.now))
    assert knet.reliable_until({1, 2}) <= network.now
    knet.send([frame(b"leave")])
    network.run(0.01)
    assert network.frames[2] == [frame(b"leave")]


@pytest.mark.parametrize(("members", "reliable"), [({1, 2, 3}, True), ({1, 2}, False)])
def test_one_working_link_to_one_member_is_reliable_enough(members, reliable):
    network = Network(nodes=3, links=2)
    network.run(15.0)
    network.lose = lambda link, sender, receiver, packet: link == 1 or sender == 2
    answers = []
    for _ in range(40):
        network.run(0.05)
        answers.append(network.nodes[1].reliable_until(members) > network.now)
    assert all(answers) is reliable


def test_a_token_goes_to_its_target_alone_and_behind_the_frames() -> None:
    network = Network(nodes=3)
    network.run(1.0)
    network.nodes[1].send([frame(b"mcast")], 3, frame(b"token"))
    network.run(0.1)
    assert network.frames == {1: [], 2: [frame(b"mcast")], 3: [frame(b"mcast"), frame(b"token", target=3)]}


@pytest.mark.parametrize(("mode", "links"), [(LinkMode.PASSIVE, [1, 1]), (LinkMode.ACTIVE, [0, 1, 0, 1]), (LinkMode.RR, [0, 1])])
def test_lone_tokens_take_the_links_of_their_mode(mode: LinkMode, links: list[int]) -> None:
    network = Network(nodes=3, links=2, mode=mode, keys={node: crypto() for node in (1, 2, 3)})
    network.run(1.0)
    for token in (b"one", b"two"):
        network.nodes[1].send([], 3, frame(token))
    assert [each.link for each in network.nodes[1].datagrams] == links
    network.run(0.1)
    assert network.frames == {1: [], 2: [], 3: [frame(b"one", target=3), frame(b"two", target=3)]}


@pytest.mark.parametrize("key", [None, "secret"])
def test_the_largest_message_arrives_whole_whatever_the_order_of_its_fragments(key: str | None) -> None:
    network = Network(keys={node: crypto(key) for node in (1, 2)} if key else None)
    network.run(2.0)
    network.nodes[1].send([LARGE])
    (datagrams,) = network.nodes[1].datagrams
    assert len(datagrams.packets) == (45 if key is None else 47)
    random.Random(2).shuffle(datagrams.packets)
    network.run(0.1)
    assert network.frames[2] == [LARGE]


def test_the_path_mtu_is_found_within_a_second_of_the_link() -> None:
    network = Network()
    network.run(2.0)
    assert [link.path.mtu for host in network.nodes[1].hosts.values() for link in host.links.values()] == [1500]


def test_later_searches_send_no_huge_probe_and_still_find_a_larger_mtu() -> None:
    network = Network()
    network.run(2.0)
    link = network.nodes[1].hosts[2].links[0]
    link.clear()
    network.run(31.0)
    assert 0 < link.counters["tx_pmtu_bytes"] < 3 * 1500
    network.interface_mtu = 9000
    network.run(31.0)
    assert link.path.mtu == 9000


@pytest.mark.parametrize("key", [None, "secret"])
def test_a_path_that_swallows_large_packets_is_used_with_smaller_ones(key: str | None) -> None:
    network = Network(keys={node: crypto(key) for node in (1, 2)} if key else None)
    network.lose = lambda link, sender, receiver, packet: len(packet) + 28 > 1200
    network.run(30.0)
    network.nodes[1].send([LARGE])
    assert 1200 - 16 <= max(map(len, network.nodes[1].datagrams[0].packets)) + 28 + 12 <= 1200 + 12
    network.run(0.1)
    assert network.frames[2] == [LARGE]
    narrow = [notice for notice in network.notices[1] if "larger ones are lost" in notice]
    assert len(narrow) == 1, network.notices[1]


def test_a_path_that_becomes_narrower_is_measured_again() -> None:
    network = Network()
    network.run(2.0)
    network.lose = lambda link, sender, receiver, packet: len(packet) + 28 > 900
    network.run(60.0)
    network.nodes[1].send([LARGE])
    network.run(0.1)
    assert network.frames[2] == [LARGE]


@pytest.mark.parametrize("mode", LinkMode)
def test_a_ring_of_messages_survives_the_loss_of_any_one_link(mode: LinkMode) -> None:
    for broken in (0, 1):
        network = Network(links=2, mode=mode)
        network.run(15.0)  # A new link is tolerated for longer.
        network.lose = lambda link, sender, receiver, packet, broken=broken: link == broken  # type: ignore[misc]
        network.run(1.2)
        sent = [frame(b"%d" % number) for number in range(20)]
        network.nodes[1].send(sent)
        network.run(0.1)
        assert network.frames[2] == sent
        assert any(
            f"link: host: 2 link: {broken} is down" in text and "traffic continues on its other links" in text
            for text in network.notices[1]
        )


def test_a_link_that_is_down_delivers_messages_and_comes_up_by_answered_pings_alone() -> None:
    network = Network(links=2)
    network.run(15.0)
    link = network.nodes[2].hosts[1].links[1]
    # Node 2 gets no answers on link 1 and gives it up, while node 1 goes on to use it.
    network.lose = lambda number, sender, receiver, packet: number == 1 and receiver == 2 and packet[1] == PacketType.PONG
    network.run(1.2)
    assert not link.connected
    network.nodes[1].send([frame(b"by link 1")])
    network.run(0.01)
    assert network.frames[2] == [frame(b"by link 1")]
    link.pongs = 1  # one answer got through
    network.nodes[1].send([frame(b"again")])
    network.run(0.01)
    assert network.frames[2] == [frame(b"by link 1"), frame(b"again")]
    assert not link.connected


def test_copies_on_several_links_are_delivered_once() -> None:
    network = Network(links=3, mode=LinkMode.ACTIVE)
    network.run(2.0)
    network.nodes[1].send([frame(b"once"), LARGE])
    assert len(network.nodes[1].datagrams) == 3
    network.run(0.1)
    assert network.frames[2] == [frame(b"once"), LARGE]


@pytest.mark.extensive
def test_a_node_that_restarts_is_heard_from_its_first_message_on() -> None:
    network = Network()
    network.run(2.0)
    network.nodes[1].send([frame(b"%d" % number) for number in range(5000)])
    network.run(1.0)
    network.nodes[1] = type(network.nodes[1])(network.configs[1], network.now)
    network.run(2.0)
    network.frames[2].clear()
    network.nodes[1].send([frame(b"again")])
    network.run(0.1)
    assert network.frames[2] == [frame(b"again")]


@pytest.mark.extensive
def test_a_host_that_gets_no_messages_follows_the_counter_over_its_wrap() -> None:
    network = Network(nodes=3)
    network.run(2.0)
    for _ in range(700):
        network.nodes[1].send([], 2, frame(b"token"))
        for _ in range(100):
            network.nodes[1].send([], 2, frame(b"token"))
        network.run(0.01)
    network.nodes[1].send([frame(b"to all")])
    network.run(0.1)
    assert network.frames[3] == [frame(b"to all")]


@pytest.mark.parametrize(
    ("keys", "complaint"),
    [
        ({1: crypto("one"), 2: crypto("two")}, "has a different key, cipher or hash, or does not encrypt"),
        ({1: crypto("one"), 2: crypto("one", "aes128", "sha1")}, "has a different key, cipher or hash, or does not encrypt"),
        ({1: crypto("one")}, "has a different key, cipher or hash, or does not encrypt"),
    ],
)
def test_nodes_that_do_not_agree_on_encryption_stay_apart_and_say_why(keys: dict[int, object], complaint: str) -> None:
    network = Network(keys=keys)  # type: ignore[arg-type]
    network.run(5.0)
    network.nodes[1].send([frame(b"x")])
    network.nodes[2].send([frame(b"x")])
    network.run(0.1)
    assert network.frames == {1: [], 2: []}
    assert any(complaint in text and "node 2 (10.0.0.2)" in text for text in network.notices[1])


@pytest.mark.parametrize("key", [None, "secret"])
def test_a_message_with_a_members_forged_address_is_dropped_on_an_encrypted_ring(key: str | None) -> None:
    """The first case shows that the message is a good one, and what a ring without encryption lets in."""
    network = Network(keys={node: crypto(key) for node in (1, 2)} if key else None)
    network.run(2.0)
    forged = frame(b"forged")
    packets = fragments(forged, 1, 1, payload=1000, to_all=True)
    received = network.nodes[2].receive(packets, address(0, 1), network.now)
    assert [message for message, _sender in received] == ([] if key else [forged])


def test_a_key_is_changed_without_a_lost_message() -> None:
    network = Network(nodes=3, keys={node: crypto("old") for node in (1, 2, 3)})
    network.run(2.0)
    sent = []

    def say(text: str) -> None:
        message = frame(text.encode())
        sent.append(message)
        network.nodes[1].send([message])
        network.run(0.01)

    for node in network.nodes:
        assert network.nodes[node].add_key(crypto("new")) == 1
        say(f"node {node} reads both")
    for node in network.nodes:
        network.nodes[node].use_key(1, network.now)
        say(f"node {node} writes the new one")
    for node in network.nodes:
        network.nodes[node].drop_keys()
        say(f"node {node} has forgotten the old one")
    assert network.frames[2] == network.frames[3] == sent


def test_each_refusal_is_reported_for_a_host_whose_port_is_closed_on_every_link() -> None:
    network = Network(links=2)
    network.run(2.0)
    node = network.nodes[1]
    node.port_refused(0, "10.0.0.2", network.now)
    assert node.refused_hosts == []
    node.port_refused(1, "10.1.0.2", network.now)
    node.port_refused(1, "10.1.0.2", network.now)
    assert node.refused_hosts == [2, 2]


def test_a_refused_link_goes_down_unless_its_host_answers_after_all() -> None:
    for answers in (True, False):
        network = Network()
        network.run(2.0)
        network.lose = lambda link, sender, receiver, packet, answers=answers: not answers  # type: ignore[misc]
        network.nodes[1].port_refused(0, "10.0.0.2", network.now)
        network.run(0.9)
        assert any("its port is closed" in text for text in network.notices[1]) is not answers


@pytest.mark.extensive
def test_octets_of_any_kind_do_no_harm() -> None:
    network = Network(keys={1: crypto("key"), 2: crypto("key")})
    clear = Network()
    for each in (network, clear):
        each.run(2.0)
        rng = random.Random(3)
        for _ in range(3000):
            octets = bytearray(rng.randbytes(rng.randint(0, 60)))
            octets[:4] = bytes((1, rng.choice((0, 0x81, 0x82, 0x83, 0x84, 7)), 0, 2))[: len(octets)]
            each.nodes[1].receive([bytes(octets)], "10.0.0.2", each.now)
        each.nodes[1].datagrams.clear()
        each.run(2.0)
        each.frames[1].clear()
        each.nodes[2].send([frame(b"still here")])
        each.run(0.1)
        assert each.frames[1] == [frame(b"still here")]


def test_node_that_is_switching_encryption_off_follows_the_first_clear_packet() -> None:
    """Upstream nodes switch without waiting for anybody, and drop the old key one message later."""
    network = Network(keys={1: crypto(), 2: crypto()})
    network.run(2.0)
    for node in network.nodes.values():
        node.add_key(None)
    network.nodes[2].receive(crypto("unknown").seal([b"x"] * 1000), address(0, 1), network.now)
    assert network.nodes[2].key == 0
    network.nodes[1].use_key(1, network.now)
    network.nodes[1].drop_keys()
    network.run(0.01)
    network.nodes[2].send([frame(b"in clear")])
    network.run(0.01)
    assert network.frames[1] == [frame(b"in clear")]


SEALS = {
    "clear": lambda: None,
    "old": lambda: crypto("old"),
    "new": lambda: crypto("new", hash_name="sha512"),
    "digest": lambda: crypto("new", cipher="none"),
}


def switched_early(old, new, seconds):
    """Node 1 sends with a new key for so long before node 2 loads it. Return the link counters of both."""
    network = Network(keys={node: SEALS[old]() for node in (1, 2)})
    network.run(15.0)
    network.nodes[1].use_key(network.nodes[1].add_key(SEALS[new]()), network.now)
    for node in network.nodes.values():
        node.clear()
    network.run(seconds)
    network.nodes[2].add_key(SEALS[new]())
    network.nodes[2].catch_up(network.now)
    network.run(0.01)
    return network.nodes[1].hosts[2].links[0].counters, network.nodes[2].hosts[1].links[0].counters


@pytest.mark.parametrize(("old", "new"), [("old", "new"), ("clear", "new"), ("clear", "digest"), ("old", "clear")])
def test_heartbeats_that_arrived_before_their_key_are_handled_once_it_is_loaded(old, new):
    early, late = switched_early(old, new, 0.45)
    assert early["rx_pong_packets"] == early["tx_ping_packets"] > 0
    assert late["rx_pong_packets"] == late["tx_ping_packets"] > 0


def test_heartbeats_older_than_the_ping_timeout_are_not_answered():
    early, _ = switched_early("old", "new", 5.0)
    assert early["tx_ping_packets"] > 10
    assert early["rx_pong_packets"] == 9  # Three per tick of the last 0.5 s.


def test_early_heartbeats_do_not_make_a_node_switch_keys():
    """A node outside the ring may have the new file long before the other members have read theirs."""
    network = Network(keys={1: crypto("new"), 2: crypto("old")})
    network.run(1.0)
    network.nodes[2].add_key(crypto("new"))
    network.nodes[2].catch_up(network.now)
    assert network.nodes[2].datagrams
    assert network.nodes[2].key == 0
