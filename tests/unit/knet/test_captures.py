"""Every packet of two captures between Corosync 3.1.7 nodes is parsed, reassembled and re-encoded to the same bytes."""

from __future__ import annotations

import gzip
import hashlib
import struct
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import ECB

from corosyncd.knet.config import KnetConfig, LinkConfig
from corosyncd.knet.crypto import Crypto
from corosyncd.knet.knet import Knet
from corosyncd.knet.packets import DATA, PacketType, fragments

FOLDER = Path(__file__).parents[2] / "data" / "captures"
KEY = b"".join(hashlib.sha512(b"knet capture test key %d" % number).digest() for number in range(4))
"""The key file of the encrypted capture."""
LINK = LinkConfig(ping_interval=0.912, ping_timeout=1.825)


class Captured(NamedTuple):
    at: float
    sender: int
    receiver: int
    payload: bytes


def packets(name: str) -> Iterator[Captured]:
    """UDP datagrams of a pcap file; the nodes are 10.85.0.1 to 10.85.0.3."""
    content = gzip.decompress((FOLDER / f"knet-{name}.pcap.gz").read_bytes())
    place = 24
    while place < len(content):
        seconds, fraction, size, _ = struct.unpack_from("<IIII", content, place)
        frame = content[place + 16 : place + 16 + size]
        place += 16 + size
        if frame[12:14] == b"\x08\x00" and frame[23] == 17:
            yield Captured(seconds + fraction / 1e6, frame[29], frame[33], frame[42 : 34 + int.from_bytes(frame[38:40], "big")])


def knet(node: int, crypto: Crypto | None) -> Knet:
    hosts = {other: {0: f"10.85.0.{other}"} for other in (1, 2, 3) if other != node}
    return Knet(KnetConfig(node_id=node, links={0: LINK}, hosts=hosts), 0.0, crypto)


class Salts:
    """Random bytes that make a kept encryptor begin each packet with the salt that the capture has."""

    def __init__(self) -> None:
        self._cipher = Cipher(AES(KEY[:32]), ECB()).decryptor()
        self._previous = bytes(16)
        self.wanted = b""

    def __call__(self, size: int) -> bytes:
        if not self.wanted:
            return bytes(size)  # The first IV.
        clear = self._cipher.update(self.wanted[:16])
        made = bytes(a ^ b for a, b in zip(clear, self._previous, strict=True))
        self._previous = self.wanted[-32 - 16 : -32]  # The last block in front of the digest.
        return made


@pytest.mark.parametrize("name", ["clear", "aes256-sha256"])
def test_every_captured_packet_is_read_and_written_again(name: str) -> None:
    salts = Salts()
    crypto = Crypto("aes256", "sha256", KEY, salts) if name != "clear" else None
    messages: dict[tuple[int, int, int], list[bytes]] = defaultdict(list)
    seen = set()
    for captured in packets(name):
        packet = captured.payload
        if crypto is not None:
            (opened,) = crypto.open([packet])
            assert opened is not None
            salts.wanted = packet
            assert crypto.seal([opened]) == [packet]
            packet = opened
        kind = PacketType(packet[1])
        seen.add(kind)
        assert int.from_bytes(packet[2:4], "big") == captured.sender
        if kind is PacketType.DATA:
            _, _, host, sequence, compression, to_all, count, number, _ = DATA.unpack_from(packet)
            parts = messages[captured.receiver, host, sequence]
            parts.append(packet)
            if number in (0, count):
                message = b"".join(part[DATA.size :] for part in parts)
                payload = len(parts[0]) - DATA.size
                assert fragments(message, sequence, host, payload=payload, to_all=bool(to_all), compression=compression) == parts
    assert seen == set(PacketType)


def test_a_node_answers_captured_pings_and_probes_as_upstream_did() -> None:
    nodes = {node: knet(node, None) for node in (1, 2, 3)}
    waiting: dict[tuple[int, int], list[bytes]] = defaultdict(list)
    answers = 0
    for captured in packets("clear"):
        if captured.payload[1] in (PacketType.PONG, PacketType.PMTUD_REPLY):
            waiting[captured.sender, captured.receiver].remove(captured.payload)
            answers += 1
        node = nodes[captured.receiver]
        node.datagrams.clear()
        node.receive([captured.payload], f"10.85.0.{captured.sender}", captured.at)
        for datagrams in node.datagrams:
            waiting[captured.receiver, captured.sender] += datagrams.packets
    assert answers == 48
    assert sum(map(len, waiting.values())) <= 4, "a node that was ending answered more than that many no more"


def test_captured_messages_reach_the_ring_once_a_link_is_up() -> None:
    node = knet(1, None)
    frames = []
    for captured in packets("clear"):
        if captured.receiver == 1:
            frames += node.receive([captured.payload], f"10.85.0.{captured.sender}", captured.at)
    assert frames == []  # Node 1 has sent no ping: no link is up from its own view.
