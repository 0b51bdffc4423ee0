"""The configuration of knet: links, encryption, keys and compression, and the advice given for each error."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.config_files import QUORUM, load_text

KEY = bytes(range(200))


def file(totem: str, *nodes: str, sections: str = "") -> str:
    """A configuration of knet; without ``nodes``, two nodes with one link."""
    entries = nodes or ("ring0_addr: 10.84.0.1, name: node1, nodeid: 1", "ring0_addr: 10.84.0.2, name: node2, nodeid: 2")
    nodelist = "nodelist:\n  node:\n" + "".join(f"    - {{{node}}}\n" for node in entries)
    return f"totem: {{version: 2, {totem}}}\n" + nodelist + sections + QUORUM


@pytest.fixture
def key(tmp_path: Path) -> Path:
    path = tmp_path / "authkey"
    path.write_bytes(KEY)
    path.chmod(0o400)
    return path


def link_settings(port: int, priority: int, interval: int, timeout: int, pongs: int) -> dict[str, int]:
    return {
        "mcastport": port,
        "knet_link_priority": priority,
        "knet_ping_interval": interval,
        "knet_ping_timeout": timeout,
        "knet_ping_precision": 2048,
        "knet_pong_count": pongs,
    }


def test_knet_is_the_default_and_its_timers_follow_the_token(tmp_path: Path, key: Path) -> None:
    loaded = load_text(tmp_path, file(f"crypto_cipher: aes256, crypto_hash: sha256, keyfile: {key}"))
    assert loaded.errors == loaded.warnings == []
    assert loaded.knet_key == KEY
    assert loaded.settings["totem"]["netmtu"] == 65536
    assert loaded.settings["knet"] == {
        "links": {0: link_settings(5405, 1, 750, 1500, 2)},
        "mode": "passive",
        "mtu": 0,
        "pmtud_interval": 30,
        "cipher": "aes256",
        "hash": "sha256",
        "compression": "none",
        "compression_threshold": 0,
        "compression_level": 0,
        "fast_ping": True,
        "eviction_ms": 6600,
    }


def test_the_key_is_neither_in_the_map_nor_in_the_settings(tmp_path: Path) -> None:
    secret = "0123456789abcdef" * 10
    loaded = load_text(tmp_path, file(f"secauth: on, key: {secret}"))
    assert (loaded.errors, loaded.knet_key) == ([], secret.encode() + b"\0")
    assert secret not in repr(loaded.settings) + repr(loaded.keys)


def test_two_links_have_their_own_ports_and_settings(tmp_path: Path) -> None:
    nodes = [f"ring0_addr: 10.84.0.{n}, ring1_addr: 10.85.0.{n}, name: node{n}, nodeid: {n}" for n in (1, 2)]
    interface = "crypto_cipher: none, interface: [{linknumber: 1, knet_link_priority: 5, knet_pong_count: 3, mcastport: 6000}]"
    loaded = load_text(tmp_path, file(interface, *nodes))
    assert loaded.errors == []
    assert loaded.settings["knet"]["links"] == {0: link_settings(5405, 1, 750, 1500, 2), 1: link_settings(6000, 5, 500, 1000, 3)}
    assert [node.links for node in loaded.nodes] == [{0: f"10.84.0.{n}", 1: f"10.85.0.{n}"} for n in (1, 2)]


def test_a_ring_without_encryption_is_a_warning(tmp_path: Path) -> None:
    loaded = load_text(tmp_path, file("crypto_cipher: none"))
    assert loaded.errors == []
    assert [problem.message for problem in loaded.warnings] == [
        "the ring's packets are not encrypted: any host on this network can read and forge them"
    ]


@pytest.mark.parametrize(
    ("totem", "key_name", "message"),
    [
        ("transport: knet", "crypto_cipher", "encryption must be set explicitly"),
        ("crypto_cipher: aes256", "crypto_hash", "aes256 needs a hash; add 'crypto_hash: sha256'"),
        ("crypto_cipher: none, knet_compression_model: lzo2", "knet_compression_model", "lzo2 is not supported"),
        ("secauth: on, keyfile: /no/such/key", "keyfile", "the key file /no/such/key cannot be read: No such file or directory"),
        ("secauth: on, key: short", "keyfile", "the key has 6 bytes; create one with corosync-keygen"),
    ],
)
def test_a_mistake_says_what_to_do(totem: str, key_name: str, message: str, tmp_path: Path) -> None:
    (problem,) = load_text(tmp_path, file(totem)).errors
    assert problem.key == f"totem.{key_name}"
    assert problem.message.startswith(message)


def test_a_key_that_others_can_read_is_refused(tmp_path: Path, key: Path) -> None:
    key.chmod(0o440)
    loaded = load_text(tmp_path, file(f"secauth: on, keyfile: {key}"))
    assert loaded.knet_key == b""
    assert [problem.message for problem in loaded.errors] == [
        f"the key file {key} is accessible to other users; run chmod 0400 {key}, and rotate the key"
    ]


@pytest.mark.parametrize(
    ("nodes", "message"),
    [
        (("ring0_addr: 10.0.0.1, name: node1",), "with knet every node needs a nodeid below 65536"),
        (("ring0_addr: 10.0.0.1, name: node1, nodeid: 65536",), "with knet every node needs a nodeid below 65536"),
        (
            (
                "ring0_addr: 10.0.0.1, ring1_addr: 10.1.0.1, name: node1, nodeid: 1",
                "ring0_addr: 10.0.0.2, name: node2, nodeid: 2",
            ),
            "this node has no ring1_addr, but others have",
        ),
        (
            (
                "ring0_addr: 10.0.0.1, ring1_addr: 10.1.0.1, name: node1, nodeid: 1",
                "ring0_addr: 10.0.0.2, ring1_addr: 10.1.0.2, nodeid: 2",
            ),
            "with several links every node needs a name",
        ),
        (
            (
                "ring0_addr: 10.0.0.1, ring1_addr: 10.1.0.1, name: node1, nodeid: 1",
                "ring0_addr: 10.0.0.2, ring1_addr: 'fd00::2', name: node2, nodeid: 2",
            ),
            "fd00::2 is IPv6, but 10.1.0.1 is IPv4; use one family on a link",
        ),
    ],
)
def test_every_node_needs_an_id_and_the_same_links(nodes: tuple[str, ...], message: str, tmp_path: Path) -> None:
    (problem,) = load_text(tmp_path, file("crypto_cipher: none", *nodes)).errors
    assert problem.message.startswith(message)
