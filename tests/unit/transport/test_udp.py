"""The udp transport on loopback addresses, where a node receives its own multicasts, as it would its broadcasts."""

from __future__ import annotations

import contextlib
import itertools
import socket
from collections.abc import Iterator

import pytest

from corosyncd.config.addresses import BROADCAST
from corosyncd.transport import udp
from corosyncd.transport.datagrams import BindError
from corosyncd.transport.udp import MulticastConfig, UdpTransport
from tests.unit.transport.sockets import free_port, read, refusals

MEMBERS = {1: "127.0.0.1", 2: "127.0.0.2", 3: "127.0.0.3"}


def transports(port: int, config: MulticastConfig) -> list[UdpTransport]:
    return [UdpTransport(node, MEMBERS, port, config, lambda: 0.0) for node in MEMBERS]


@pytest.fixture(params=["239.192.0.99", BROADCAST])
def nodes(request: pytest.FixtureRequest) -> Iterator[list[UdpTransport]]:
    opened = transports(free_port(), MulticastConfig(request.param))
    yield opened
    for each in opened:
        each.close()


def test_all_others_get_the_frames_and_one_the_token_behind_them(nodes: list[UdpTransport]) -> None:
    one, two, three = nodes
    frames = [b"\x70\xc0\x03\x01" + bytes([number]) * 1451 for number in range(120)]
    for start in range(0, len(frames), 40):
        one.send(frames[start : start + 40], 2, b"\x70\xc0\x03\x00 a token")
        # The token lies at another socket, which is read first.
        assert read(two, 41) == [*((frame, 1) for frame in frames[start : start + 40]), (b"\x70\xc0\x03\x00 a token", 1)]
    assert read(three, len(frames)) == [(frame, 1) for frame in frames]
    assert (one.receive(), two.receive(), three.receive()) == ([], [], [])


def test_frames_leave_from_the_port_below_the_rings_as_upstreams_do(nodes: list[UdpTransport]) -> None:
    one, two, _ = nodes
    two.close()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as unicast:
        unicast.bind((MEMBERS[2], one.port))
        one.send([], 2, b"token")
        unicast.settimeout(5)
        assert unicast.recvfrom(100) == (b"token", (MEMBERS[1], one.port - 1))
    assert one._group is not None
    assert one._group[1].getsockname() == (MEMBERS[1], one.port - 1)


def test_a_refused_token_reports_a_closed_port(nodes: list[UdpTransport]) -> None:
    one, two, _ = nodes
    two.close()
    one.send([b"frame"], 2, b"token")
    assert refusals(one) == 1


def test_an_interface_that_was_replaced_gets_new_sockets(monkeypatch: pytest.MonkeyPatch) -> None:
    """As the loopback device cannot go, only what the transport is told of it changes."""
    (loopback,) = (number for number, name in socket.if_nameindex() if name == "lo")
    told = itertools.chain([loopback, loopback, 0, 0, loopback], itertools.repeat(loopback))
    one, two, three = transports(free_port(), MulticastConfig("239.192.0.99", interface_check=2.0))
    monkeypatch.setattr(udp, "interface_of", lambda _address: next(told))
    two._interface = next(told)
    try:
        before = two._group
        assert before is not None
        for now in (2.0, 4.0, 6.0):
            two.handle_timer(now)
            assert two.next_timer == now + 2.0
            assert two._group is before
        two.handle_timer(8.0)
        assert two._group is not before
        assert before[0].socket.fileno() == -1
        one.send([b"frame"])
        assert read(two, 1) == [(b"frame", 1)]
    finally:
        for each in (one, two, three):
            each.close()


def test_consecutive_multicast_failures_are_counted(nodes: list[UdpTransport]) -> None:
    for _ in range(2):
        nodes[0].send([bytes(70_000)])
    assert nodes[0].counters.multicast_failures == 2
    nodes[0].send([b"frame"])
    assert nodes[0].counters.multicast_failures == 0


def test_an_address_that_is_no_group_is_named() -> None:
    with pytest.raises(BindError, match=r"cannot use 127\.0\.0\.9 port \d+ from 127\.0\.0\.1 for multicasts"):
        UdpTransport(1, MEMBERS, free_port(), MulticastConfig("127.0.0.9"), lambda: 0.0)


@pytest.mark.pure
def test_the_group_is_joined_once_a_tentative_address_is_usable(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such an address is already listed on its interface, so the interface does not change."""
    monkeypatch.setattr(udp, "is_elsewhere", lambda _address: True)
    with contextlib.closing(UdpTransport(1, MEMBERS, free_port(), MulticastConfig("239.192.0.99"), lambda: 0.0)) as late:
        assert late._group is None
        late.handle_timer(1.0)
        assert late._group is not None
