"""Mixed rings over knet: every kind of encryption and compression, several links, IPv6, and keys that change under load."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from corosynclab import Lab
from corosynclab.faults import ActiveFault
from corosynclab.overrides import SHORT_TOKEN
from tests.interop.labs import new_lab, running_lab, use_ipv6, wait_links_up
from tests.interop.traffic import exchange
from tests.support.series import series

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

TOTEM: dict[str, object] = {"transport": "knet", **SHORT_TOKEN}
ENCRYPTED: dict[str, object] = TOTEM | {"crypto_cipher": "aes256", "crypto_hash": "sha256"}


@pytest.mark.parametrize(
    "totem",
    series(
        [
            {"crypto_cipher": "aes128", "crypto_hash": "sha512"},
            {"crypto_cipher": "none", "knet_compression_model": "zlib"},
            {"crypto_cipher": "none", "crypto_hash": "sha1"},
            {"crypto_cipher": "none"},
            *({"crypto_cipher": "none", "knet_compression_model": model} for model in ("lz4", "bzip2", "lzma", "zstd")),
        ],
        2,
    ),
    ids=lambda totem: " ".join(map(str, totem.values())),
)
def test_a_mixed_ring_forms_and_orders_messages(totem: dict[str, object], program: Path) -> None:
    with running_lab(2, upstream=(1,), totem={"transport": "knet"} | totem) as lab:
        exchange(lab, program)


def test_a_ring_over_ipv6(program: Path) -> None:
    with new_lab(2, upstream=(1,)) as lab:
        use_ipv6(lab)
        lab.start()
        exchange(lab, program)


def test_a_link_is_cut_and_restored_under_load_without_a_new_membership(program: Path) -> None:
    with running_lab(3, links=2, upstream=(1,), totem=ENCRYPTED | {"token": 3000}) as lab:

        def cut_and_restore() -> None:
            for link in (0, 1):
                with ActiveFault.of(*(node.faults.drop(1000, link) for node in lab)):
                    for node in lab:
                        node.poll(("corosync-cfgtool", "-s"), lambda text: text.count("disconnected") == 2, f"link {link} down")
                wait_links_up(lab, 2)

        wait_links_up(lab, 2)
        time.sleep(10)  # libknet tolerates a new link's silence ten times as long (docs/protocol/knet.md §3.4).
        exchange(lab, program, cut_and_restore)


@pytest.mark.parametrize("upstream", [(1,), (1, 2), ()], ids=["one upstream", "two upstream", "corosyncd alone"])
@pytest.mark.extensive
def test_the_key_is_changed_under_load_without_a_lost_message(upstream: tuple[int, ...], program: Path) -> None:
    with Lab(3, namespaces=True, upstream=upstream, totem=ENCRYPTED) as lab:
        lab.start()
        change_the_key(lab, program, ENCRYPTED)


@pytest.mark.parametrize("upstream", series([(1, 2), (1,)]), ids=["two upstream", "one upstream"])
def test_the_token_waits_for_a_node_that_reads_its_file_a_second_late(
    upstream: tuple[int, ...], program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Upstream nodes go on to the new key with their next two messages, whoever has not read it yet."""
    delays = tmp_path / "delays"
    delays.mkdir()
    late = f"""
import sys, tempfile, time
def delay(event, arguments):
    if event == "open" and str(arguments[0]).endswith("authkey") and "corosyncd.daemon.runtime.rereader" in sys.modules:
        time.sleep(1)
        tempfile.mkdtemp(dir={str(delays)!r})
sys.addaudithook(delay)
"""
    (tmp_path / "sitecustomize.py").write_text(late, encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    pings = [{"linknumber": 0, "knet_ping_interval": 200, "knet_ping_timeout": 10_000}]
    totem = ENCRYPTED | {"token": 20_000, "token_retransmit": 950, "interface": pings}
    with running_lab(3, upstream=upstream, totem=totem) as lab:
        at_startup = len(list(delays.iterdir()))
        change_the_key(lab, program, totem)
        assert len(list(delays.iterdir())) - at_startup == 3 * (3 - len(upstream)), "a new key is read once, a new hash twice"


def change_the_key(lab: Lab, program: Path, totem: dict[str, object]) -> None:
    """Another key, then a third one with another hash, each by a reload while all programs send."""
    for content, settings in ((b"another key" * 20, totem), (b"a third" * 30, totem | {"crypto_hash": "sha512"})):

        def change(content: bytes = content, settings: dict[str, object] = settings) -> None:
            lab.write_key(content)
            for node in lab:
                lab.configure(node, totem=settings)
            lab[1].run("corosync-cfgtool", "-R")

        exchange(lab, program, change)
