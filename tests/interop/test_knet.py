"""Mixed rings over knet: every kind of encryption and compression, several links, IPv6, and keys that change under load."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import pytest

from corosyncd.config import helper
from corosynclab import Lab
from corosynclab.overrides import SHORT_TOKEN
from tests.interop.test_mixed_rings import COUNT, group, numbers_of, send, since_all_were_in, wait_all_delivered

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

TOTEM: dict[str, object] = {"transport": "knet", **SHORT_TOKEN}
ENCRYPTED: dict[str, object] = TOTEM | {"crypto_cipher": "aes256", "crypto_hash": "sha256"}


def start(lab: Lab, totem: dict[str, object]) -> None:
    """Form a ring of all nodes."""
    for node in lab:
        lab.configure(node, totem=totem)
    lab.start()


def exchange(ring: Lab, program: Path, during: Callable[[], None] = lambda: None) -> None:
    """Programs on all nodes send while ``during`` runs: everybody is delivered all, in one order, without a new membership."""
    with group("knet", ring, program) as members:
        send(members, 0)
        during()
        wait_all_delivered(members, members, COUNT - 1)
        send(members, COUNT)
        wait_all_delivered(members, members, 2 * COUNT - 1)
        transcripts = [since_all_were_in(member, members) for member in members]
        assert all(transcript == transcripts[0] for transcript in transcripts)
        assert not [line for line in transcripts[0] if line.startswith("members")]
        for sender in members:
            assert numbers_of(sender, transcripts[0]) == list(range(2 * COUNT))


@pytest.mark.parametrize(
    "totem",
    [
        {"crypto_cipher": "none"},
        {"crypto_cipher": "aes128", "crypto_hash": "sha512"},
        {"crypto_cipher": "none", "crypto_hash": "sha1"},
        {"crypto_cipher": "none", "knet_compression_model": "zlib"},
        {"crypto_cipher": "none", "knet_compression_model": "lz4"},
        {"crypto_cipher": "none", "knet_compression_model": "bzip2"},
        {"crypto_cipher": "none", "knet_compression_model": "lzma"},
        {"crypto_cipher": "none", "knet_compression_model": "zstd"},
    ],
    ids=lambda totem: " ".join(map(str, totem.values())),
)
def test_a_mixed_ring_forms_and_orders_messages(totem: dict[str, object], program: Path) -> None:
    with Lab(2, namespaces=True, upstream=(1,)) as lab:
        start(lab, TOTEM | totem)
        exchange(lab, program)


def test_a_ring_over_ipv6(program: Path) -> None:
    with Lab(2, namespaces=True, upstream=(1,)) as lab:
        for node, entry in zip(lab, lab.nodelist, strict=True):
            entry["ring0_addr"] = f"fd00:82::{node.number}"
            node.run("ip", "address", "add", f"{entry['ring0_addr']}/64", "dev", "eth0", "nodad")
        start(lab, ENCRYPTED)
        exchange(lab, program)


def test_a_link_is_cut_and_restored_under_load_without_a_new_membership(program: Path) -> None:
    with Lab(3, namespaces=True, links=2, upstream=(1,)) as lab:

        def cut_and_restore() -> None:
            for link in (0, 1):
                for node in lab.nodes.values():
                    node.faults.drop(1000, link)
                for node in lab.nodes.values():
                    node.poll(("corosync-cfgtool", "-s"), lambda text: text.count("disconnected") == 2, f"link {link} is down")
                for node in lab.nodes.values():
                    node.faults.clear()
                for node in lab.nodes.values():
                    node.poll(("corosync-cfgtool", "-s"), lambda text: "disconnected" not in text, "both links are up")

        start(lab, ENCRYPTED | {"token": 3000})
        for node in lab.nodes.values():
            node.poll(("corosync-cfgtool", "-s"), lambda text: text.count("\tconnected") == 4, "both links are up")
        time.sleep(10)  # libknet tolerates a new link's silence ten times as long (docs/protocol/knet.md §3.4).
        exchange(lab, program, cut_and_restore)


@pytest.mark.parametrize("upstream", [(1, 2), (1,), ()], ids=["two upstream", "one upstream", "corosyncd alone"])
def test_the_key_is_changed_under_load_without_a_lost_message(upstream: tuple[int, ...], program: Path) -> None:
    with Lab(3, namespaces=True, upstream=upstream) as lab:
        start(lab, ENCRYPTED)
        change_the_key(lab, program, ENCRYPTED)


@pytest.mark.parametrize("upstream", [(1, 2), (1,)], ids=["two upstream", "one upstream"])
def test_the_token_waits_for_a_node_that_reads_its_file_a_second_late(
    upstream: tuple[int, ...], program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Upstream nodes go on to the new key with their next two messages, whoever has not read it yet."""
    delays = tmp_path / "delays"
    delays.mkdir()
    late = (
        f"import sys, tempfile, time\nif {helper.__name__!r} in sys.orig_argv:\n"
        f"    time.sleep(1)\n    tempfile.mkdtemp(dir={str(delays)!r})\n"
    )
    (tmp_path / "sitecustomize.py").write_text(late, encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with Lab(3, namespaces=True, upstream=upstream) as lab:
        totem = ENCRYPTED | {"token": 4000}  # The token waits for up to 45% of it.
        start(lab, totem)
        at_startup = len(list(delays.iterdir()))
        change_the_key(lab, program, totem)
        assert len(list(delays.iterdir())) - at_startup == 2 * (3 - len(upstream)), (
            "both reloads are delayed on each of our nodes"
        )


def change_the_key(lab: Lab, program: Path, totem: dict[str, object]) -> None:
    """Another key, then a third one with another hash, each by a reload while all programs send."""
    for content, settings in ((b"another key" * 20, totem), (b"a third" * 30, totem | {"crypto_hash": "sha512"})):

        def change(content: bytes = content, settings: dict[str, object] = settings) -> None:
            lab.write_key(content)
            for node in lab:
                lab.configure(node, totem=settings)
            lab[1].run("corosync-cfgtool", "-R")

        exchange(lab, program, change)
