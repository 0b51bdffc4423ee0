"""The addresses of this host's interfaces."""

from __future__ import annotations

import ctypes
import errno
import os
import socket
from ipaddress import ip_address

BROADCAST = "255.255.255.255"
INTERFACE_UP = 1


def default_ip_version(transport: str) -> str:
    """What applies without ``totem.ip_version``."""
    return "ipv4" if transport == "udp" else "ipv6-4"


def unusable(address: str) -> tuple[str, str] | None:
    """Why no node can have this numeric address, and what is allowed instead."""
    numeric = ip_address(address.partition("%")[0])
    if numeric.is_link_local and numeric.version == 6 and "%" not in address:
        return f"{address} is valid on one interface only; name it, as in {address}%eth0", "an address with its interface"
    if numeric.is_unspecified or numeric.is_multicast:
        return f"{address} is not the address of a node; use the address that the node has on this network", "a unicast address"
    return None


def is_elsewhere(address: str) -> bool:
    """Whether a numeric address belongs to no interface of this host, so that nothing can be bound to it."""
    (family, kind, _, _, target), *_ = socket.getaddrinfo(address, 0, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)
    with socket.socket(family, kind) as sock:
        try:
            sock.bind(target)
        except OSError as error:
            return error.errno == errno.EADDRNOTAVAIL
    return False


class _SocketAddress(ctypes.Structure):
    """The start of struct sockaddr_in or sockaddr_in6."""

    _fields_ = (("family", ctypes.c_ushort), ("data", ctypes.c_ubyte * 26))


class _InterfaceAddress(ctypes.Structure):
    """The start of struct ifaddrs, getifaddrs(3)."""


_InterfaceAddress._fields_ = (
    ("next", ctypes.POINTER(_InterfaceAddress)),
    ("name", ctypes.c_char_p),
    ("flags", ctypes.c_uint),
    ("address", ctypes.POINTER(_SocketAddress)),
)

# Where sockaddr_in and sockaddr_in6 keep the address, behind their family.
_PLACES: dict[int, slice] = {socket.AF_INET: slice(2, 6), socket.AF_INET6: slice(6, 22)}
_SCOPE = slice(22, 26)
"""Where sockaddr_in6 keeps the interface of a link-local address."""


def interface_addresses() -> list[str]:
    """The numeric addresses of all interfaces that are up, in the kernel's order; link-local ones as ``fe80::1%eth0``."""
    return [address for _interface, address in _interfaces()]


def interface_of(address: str) -> int:
    """The number of the interface that is up and has this numeric address; 0 where none has."""
    name = next((interface for interface, text in _interfaces() if text == address), None)
    try:
        return socket.if_nametoindex(name.partition(":")[0]) if name else 0  # An address may have a label, as in eth0:1.
    except OSError:
        return 0  # It has gone meanwhile.


def _interfaces() -> list[tuple[str, str]]:
    """Name and address, for every address of an interface that is up."""
    libc = ctypes.CDLL(None, use_errno=True)
    first = ctypes.POINTER(_InterfaceAddress)()
    if libc.getifaddrs(ctypes.byref(first)) != 0:
        raise OSError(ctypes.get_errno(), f"the interfaces cannot be listed: {os.strerror(ctypes.get_errno())}")
    found: list[tuple[str, str]] = []
    try:
        entry = first
        while entry:
            interface = entry.contents
            address = interface.address.contents if interface.address else None
            if address and address.family in _PLACES and interface.flags & INTERFACE_UP:
                text = socket.inet_ntop(address.family, bytes(address.data[_PLACES[address.family]]))
                scoped = address.family == socket.AF_INET6 and any(address.data[_SCOPE])
                name = os.fsdecode(interface.name)
                found.append((name, f"{text}%{name}" if scoped else text))
            entry = interface.next
    finally:
        libc.freeifaddrs(first)
    return found
