"""The sockets under knet's links, on loopback addresses."""

from __future__ import annotations

import errno
import select
import socket
import struct
import time
from contextlib import closing

import pytest

from corosyncd.knet.config import KnetConfig, LinkConfig
from corosyncd.transport.knet import SOCKET_BUFFER, KnetTransport

LINK = LinkConfig(1.0, 2.0)


def test_removed_member_keeps_other_link_until_it_leaves() -> None:
    both = {2: {0: "127.0.0.2", 1: "127.0.1.2"}, 3: {0: "127.0.0.3", 1: "127.0.1.3"}}
    config = KnetConfig(1, {0: LINK, 1: LINK}, both)
    with closing(KnetTransport(config, None, {0: "127.0.0.1", 1: "127.0.1.1"}, {0: 0, 1: 0}, time.monotonic)) as transport:
        link = transport.knet.hosts[3].links[0]
        transport.configure(KnetConfig(1, {0: LINK}, {2: {0: "127.0.0.2"}}), {0: "127.0.0.1"}, {0: 0})
        transport.set_members({1: "127.0.0.1", 2: "127.0.0.2", 3: "127.0.0.3"})
        assert transport.knet.hosts[3].links == {0: link}
        transport.set_members({1: "127.0.0.1", 2: "127.0.0.2"})
        assert transport.knet.hosts.keys() == {2}


def test_a_link_keeps_its_port_when_a_reload_names_another_as_the_other_nodes_do() -> None:
    hosts = {2: {0: "127.0.0.2"}}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as peer:
        peer.bind(("127.0.0.2", 0))
        peer.settimeout(5)
        port = peer.getsockname()[1]
        with closing(
            KnetTransport(KnetConfig(1, {0: LINK}, hosts), None, {0: "127.0.0.1"}, {0: port}, time.monotonic)
        ) as transport:
            transport.configure(KnetConfig(1, {0: LINK}, hosts), {0: "127.0.0.1"}, {0: port - 1})
            transport.handle_timer(time.monotonic() + 10)
            assert peer.recvfrom(2000)[1] == ("127.0.0.1", port)


class Refused:
    """A socket with one entry in its error queue: ``host`` says that the port of 127.0.0.2 is closed."""

    family = socket.AF_INET

    def __init__(self, host: str) -> None:
        extended = struct.pack("=IBBBBII", errno.ECONNREFUSED, 2, 3, 3, 0, 0, 0)
        self._entries = [extended + struct.pack("=HH4s8x", socket.AF_INET, 0, socket.inet_aton(host))]

    def recvmsg(self, *_: int) -> tuple[bytes, list[tuple[int, int, bytes]], int, tuple[str, int]]:
        if not self._entries:
            raise BlockingIOError
        return b"", [(0, 11, self._entries.pop())], 0, ("127.0.0.2", 5405)

    def close(self) -> None:
        """Nothing is open."""


@pytest.mark.parametrize(("host", "gone"), [("127.0.0.2", [2]), ("127.0.0.9", [])])
def test_only_the_hosts_own_refusal_says_that_its_daemon_has_ended(host: str, gone: list[int]) -> None:
    config = KnetConfig(1, {0: LINK}, {2: {0: "127.0.0.2"}})
    with closing(KnetTransport(config, None, {0: "127.0.0.1"}, {0: 0}, time.monotonic)) as transport:
        link = transport.knet.hosts[2].links[0]
        link.connected = True
        transport._sockets[0].close()
        transport._sockets[0] = Refused(host)  # type: ignore[assignment]
        transport._read_errors(0)
        assert transport.knet.refused_hosts == gone
        assert link.refused_at < time.monotonic(), "the link itself goes down either way"


@pytest.mark.pure
def test_frames_of_an_added_node_are_dropped_until_it_is_a_member(monkeypatch: pytest.MonkeyPatch) -> None:
    """The ring relies on every source being in its node list."""
    transport = KnetTransport(KnetConfig(1, {0: LINK}, {}), None, {0: "127.0.0.1"}, {0: 0}, time.monotonic)
    monkeypatch.setattr(transport, "_read", lambda _receiver, received, _now: received.append((b"frame", 0, 2)))
    try:
        transport.configure(KnetConfig(1, {0: LINK}, {2: {0: "127.0.0.2"}}), {0: "127.0.0.1"}, {0: 0})
        assert transport.receive() == []
        transport.set_members({1: "127.0.0.1", 2: "127.0.0.2"})
        assert transport.receive() == [(b"frame", 0, 2)]
    finally:
        transport.close()


def test_latency_is_measured_with_one_clock() -> None:
    """The event loop's time, which the timer gets, is rounded down to milliseconds."""
    now = 100.0
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]

    def node(own: int, peer: int) -> closing[KnetTransport]:
        config = KnetConfig(own, {0: LINK}, {peer: {0: f"127.0.0.{peer}"}})
        return closing(KnetTransport(config, None, {0: f"127.0.0.{own}"}, {0: port}, lambda: now))

    with node(1, 2) as one, node(2, 1) as two:
        now = 101.0009
        one.handle_timer(101.0)
        now += 0.0002
        for transport in (two, one):
            assert select.select([transport], [], [], 5)[0]
            transport.receive()
        assert one.knet.hosts[2].links[0].latency == pytest.approx(200, abs=1)


@pytest.mark.pure
@pytest.mark.parametrize(
    ("address", "limit", "warns"), [("192.0.2.1", 65536, True), ("192.0.2.1", SOCKET_BUFFER, False), ("127.0.0.1", 65536, False)]
)
def test_a_capped_socket_buffer_is_reported(monkeypatch: pytest.MonkeyPatch, address: str, limit: int, warns: bool) -> None:
    """Without a peer, nothing is sent."""

    class Capped(socket.socket):
        def getsockopt(self, level: int, option: int) -> int:  # type: ignore[override]
            is_buffer = level == socket.SOL_SOCKET and option in (socket.SO_RCVBUF, socket.SO_SNDBUF)
            return 2 * limit if is_buffer else super().getsockopt(level, option)

    monkeypatch.setattr(socket, "socket", Capped)
    with closing(KnetTransport(KnetConfig(1, {0: LINK}, {}), None, {0: address}, {0: 0}, time.monotonic)) as transport:
        notices = [(each.level, "131072 bytes" in each.text and "rmem_max" in each.text) for each in transport.notices()]
    assert notices == [("warning", True)] * warns
