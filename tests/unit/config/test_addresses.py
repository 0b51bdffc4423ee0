"""Listing interfaces whose hardware addresses are longer than Ethernet's."""

from __future__ import annotations

import ctypes
import itertools
import socket
import struct
from types import SimpleNamespace
from typing import Any

import pytest

from corosyncd.config import addresses

ARPHRD_INFINIBAND = 32


def entry(name: bytes, address: bytes, up: bool = True) -> Any:
    """One element of what getifaddrs(3) returns."""
    element = addresses._InterfaceAddress()
    element.name = name
    element.flags = int(up)
    if address:
        element.address = ctypes.cast(ctypes.create_string_buffer(address, len(address)), type(element.address))
    return element


def test_an_infiniband_interface_is_listed_by_its_ip_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    """An IPoIB device has a hardware address of 20 bytes, and the C library an entry for it beside those of IP."""
    hardware = struct.pack("=HHiHBB20s", socket.AF_PACKET, 0, 1, ARPHRD_INFINIBAND, 0, 20, bytes(range(0x80, 0x94)))
    ipv4 = struct.pack("=HH4s20x", socket.AF_INET, 0, socket.inet_aton("10.9.9.1"))
    ipv6 = struct.pack("=HHI16sI", socket.AF_INET6, 0, 0, socket.inet_pton(socket.AF_INET6, "fe80::1"), 1)
    elements = [
        entry(b"lo", hardware),
        entry(b"lo", b""),
        entry(b"lo:ib", ipv4),
        entry(b"lo", ipv6),
        entry(b"ib1", ipv4, up=False),
    ]
    for element, following in itertools.pairwise(elements):
        element.next = ctypes.pointer(following)

    def getifaddrs(first: Any) -> int:
        first._obj.contents = elements[0]
        return 0

    libc = SimpleNamespace(getifaddrs=getifaddrs, freeifaddrs=lambda _first: None)
    monkeypatch.setattr(ctypes, "CDLL", lambda *_arguments, **_options: libc)
    assert addresses.interface_addresses() == ["10.9.9.1", "fe80::1%lo"]
    assert addresses.interface_of("10.9.9.1") == socket.if_nametoindex("lo")
    assert addresses.interface_of("10.9.9.2") == 0
