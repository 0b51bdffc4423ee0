"""The state of this host's interface on each link. Source: netdevice(7)."""

from __future__ import annotations

import fcntl
import socket
import struct
from collections.abc import Mapping
from ipaddress import ip_address
from typing import Final, NamedTuple

from corosyncd.config.addresses import interface_addresses, interface_of, is_elsewhere

_GET_FLAGS: Final = 0x8913
_GET_MTU: Final = 0x8921
_RUNNING: Final = 0x40


class Interface(NamedTuple):
    """The interface that has a node's own address on one link."""

    link: int
    address: str
    name: str = ""
    """The interface name; empty if no interface that is up can use the address."""
    carrier: bool = False
    mtu: int = 0


def inspect(addresses: Mapping[int, str]) -> tuple[Interface, ...]:
    """Look up numeric addresses, by link number. Loopback addresses, and links that cannot be inspected, are left out."""
    try:
        wanted = {link: ip_address(address.partition("%")[0]) for link, address in addresses.items()}
        assigned = {ip_address(address.partition("%")[0]): address for address in interface_addresses()}
        return tuple(
            _interface(link, assigned.get(address, str(address)))
            for link, address in wanted.items()
            if not address.is_loopback and not address.is_unspecified
        )
    except (OSError, ValueError):
        return ()


def _interface(link: int, address: str) -> Interface:
    if not (index := interface_of(address)) or is_elsewhere(address):
        return Interface(link, address)
    name = socket.if_indextoname(index)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        flags, mtu = (
            fcntl.ioctl(any_socket, request, struct.pack("16s24x", name.encode())) for request in (_GET_FLAGS, _GET_MTU)
        )
    return Interface(
        link, address, name, bool(struct.unpack_from("16xH", flags)[0] & _RUNNING), struct.unpack_from("16xi", mtu)[0]
    )
