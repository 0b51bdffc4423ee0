"""The configuration of the udp transport: the multicast address, broadcast, and the resulting map keys."""

from __future__ import annotations

from pathlib import Path

import pytest

from corosyncd.config.udp import group_of_cluster
from corosyncd.icmap.values import text, uint16
from tests.support.config_files import MINIMAL, FakeResolver, load_text

FILE = MINIMAL.replace("transport: udpu", "transport: udp\n  cluster_name: bench")
IPV6 = FILE.replace("10.84.0.", "fd84::")


@pytest.mark.parametrize(
    ("name", "family", "address"),
    [
        ("totbench", 4, "239.192.112.222"),
        ("bench", 4, "239.192.12.58"),
        ("hacluster", 4, "239.192.204.129"),
        ("debian", 4, "239.192.24.204"),
        ("lab", 4, "239.192.2.214"),
        ("Hüt", 6, "ff15::138"),
    ],
)
def test_upstream_makes_the_same_address_of_a_cluster_name(name: str, family: int, address: str) -> None:
    """All were seen with upstream's daemon; the last one shows that a byte of a name may be negative."""
    assert group_of_cluster(name, family) == address


def test_the_transport_and_the_map_get_the_address_and_the_port(tmp_path: Path) -> None:
    resolver = FakeResolver()
    loaded = load_text(tmp_path, FILE, resolver=resolver)
    assert loaded.errors == []
    assert loaded.settings["udp"] == {"address": "239.192.12.58", "ttl": 1, "interface_check": 1.0}
    keys = dict(loaded.keys)
    assert keys["totem.interface.0.mcastaddr"] == text("239.192.12.58")
    assert keys["totem.interface.0.mcastport"] == uint16(5405)
    assert resolver.ip_version == loaded.settings["ip_version"] == "ipv4"


def test_what_the_file_says_counts(tmp_path: Path) -> None:
    file = FILE.replace(
        "  cluster_name", "  downcheck: 500\n  interface: {mcastaddr: 239.1.2.3, mcastport: 6000, ttl: 4}\n  cluster_name"
    )
    loaded = load_text(tmp_path, file)
    assert loaded.errors == []
    assert loaded.settings["udp"] == {"address": "239.1.2.3", "ttl": 4, "interface_check": 0.5}
    assert loaded.settings["port"] == 6000


def test_a_broadcast_needs_no_name(tmp_path: Path) -> None:
    file = FILE.replace("cluster_name: bench", "interface: {broadcast: yes}")
    loaded = load_text(tmp_path, file)
    assert loaded.errors == []
    assert loaded.settings["udp"]["address"] == "255.255.255.255"
    assert dict(loaded.keys)["totem.interface.0.mcastaddr"] == text("255.255.255.255")


@pytest.mark.parametrize(
    ("file", "key", "gist"),
    [
        (FILE.replace("cluster_name: bench", ""), "totem.cluster_name", "the multicast address is derived from cluster_name"),
        (
            FILE.replace("cluster_name: bench", "interface: {mcastaddr: 10.0.0.1}"),
            "totem.interface.0.mcastaddr",
            '"10.0.0.1" is not',
        ),
        (
            FILE.replace("cluster_name: bench", "interface: {mcastaddr: ff15::1}"),
            "totem.interface.0.mcastaddr",
            "ff15::1 is not in",
        ),
        (
            IPV6.replace("cluster_name: bench", "interface: {broadcast: yes}"),
            "totem.interface.0.broadcast",
            "IPv6 has no broadcasts",
        ),
        (FILE.replace("cluster_name: bench", "cluster_name: x\n  crypto_hash: sha1"), "totem.crypto_hash", "crypto_cipher and"),
    ],
)
def test_what_cannot_work_is_refused(file: str, key: str, gist: str, tmp_path: Path) -> None:
    (problem,) = load_text(tmp_path, file).errors
    assert (problem.key, problem.status) == (key, 8)
    assert problem.message.startswith(gist)


def test_two_links_are_refused(tmp_path: Path) -> None:
    problems = load_text(tmp_path, FILE.replace("nodeid", "ring1_addr: 10.85.0.1, nodeid")).errors
    assert {problem.message for problem in problems} == {"2 links are configured, but udp has one; remove this address"}
