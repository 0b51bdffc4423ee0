"""The addresses of this host's interfaces."""

from __future__ import annotations

import ctypes
import errno
import os
import socket
from ipaddress import ip_address
from pathlib import Path

BROADCAST = "255.255.255.255"
INTERFACE_UP = 1
_IPV6_ADDRESSES = Path("/proc/self/net/if_inet6")
_OPTIMISTIC, _TENTATIVE = 0x04, 0x40
"""Flags in that file. An optimistic address may be used while it is tentative (RFC 4429)."""


def default_ip_version(transport: str) -> str:
    """Return the default of ``totem.ip_version`` for a transport."""
    return "ipv4" if transport == "udp" else "ipv6-4"


def is_numeric(name: str) -> bool:
    """Return whether this is a numeric address, optionally with an interface (``fe80::1%eth0``), rather than a host name."""
    try:
        ip_address(name.partition("%")[0])
    except ValueError:
        return False
    return True


def unusable(address: str) -> tuple[str, str] | None:
    """If a numeric address is unusable for a node, return the error message and a description of what is allowed."""
    numeric = ip_address(address.partition("%")[0])
    if numeric.is_link_local and numeric.version == 6 and "%" not in address:
        return f"{address} is valid on one interface only; name it, as in {address}%eth0", "an address with its interface"
    if numeric.is_unspecified or numeric.is_multicast:
        return f"{address} is not the address of a node; use the address that the node has on this network", "a unicast address"
    return None


def is_elsewhere(address: str, *, only_up: bool = True) -> bool:
    """Return whether no interface has a numeric address yet. With ``only_up``, interfaces that are down do not count.

    Binding alone does not prove that one has it: with ip_nonlocal_bind, as beside HAProxy, any address can be bound (ip(7)).
    """
    (family, kind, _, _, target), *_ = socket.getaddrinfo(address, 0, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)
    with socket.socket(family, kind) as sock:
        try:
            sock.bind(target)
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL:
                return True
    numeric = ip_address(str(target[0]).partition("%")[0])
    if numeric.is_loopback:  # All of 127.0.0.0/8 is local, although only one address is listed.
        return False
    names = [name for name, text in _interfaces(only_up=only_up) if ip_address(text.partition("%")[0]) == numeric]
    if numeric.version == 6:
        scope = address.partition("%")[2] if numeric.is_link_local else ""
        tentative = _tentative_on(numeric.packed)
        names = [name for name in names if name not in tentative and scope in ("", name, str(_index_of(name)))]
    return not names


def _tentative_on(address: bytes) -> set[str]:
    """Return the interfaces on which an IPv6 address is listed, but has not passed duplicate address detection (RFC 4862)."""
    try:
        rows = [line.split() for line in os.fsdecode(_IPV6_ADDRESSES.read_bytes()).splitlines()]
    except OSError:
        return set()
    return {row[5] for row in rows if row[0] == address.hex() and int(row[4], 16) & (_TENTATIVE | _OPTIMISTIC) == _TENTATIVE}


class _SocketAddress(ctypes.Structure):
    """The leading fields of struct sockaddr_in or sockaddr_in6."""

    _fields_ = (("family", ctypes.c_ushort), ("data", ctypes.c_ubyte * 26))


class _InterfaceAddress(ctypes.Structure):
    """The leading fields of struct ifaddrs; see getifaddrs(3)."""


_InterfaceAddress._fields_ = (
    ("next", ctypes.POINTER(_InterfaceAddress)),
    ("name", ctypes.c_char_p),
    ("flags", ctypes.c_uint),
    ("address", ctypes.POINTER(_SocketAddress)),
)

# The address's position in sockaddr_in and sockaddr_in6, relative to the end of the family field.
_PLACES: dict[int, slice] = {socket.AF_INET: slice(2, 6), socket.AF_INET6: slice(6, 22)}
_SCOPE = slice(22, 26)
"""The position of sin6_scope_id, which identifies a link-local address's interface."""


def interface_addresses() -> list[str]:
    """Return the addresses of all interfaces that are up, in kernel order. Link-local ones look like ``fe80::1%eth0``."""
    return [address for _interface, address in _interfaces()]


def interface_of(address: str) -> int:
    """Return the index of the active interface that has this numeric address, or 0 if there is none."""
    name = next((interface for interface, text in _interfaces() if text == address), None)
    return _index_of(name) if name else 0


def _index_of(name: str) -> int:
    try:
        return socket.if_nametoindex(name.partition(":")[0])  # Strip a label such as eth0:1.
    except OSError:
        return 0  # The interface has just been removed.


def _interfaces(*, only_up: bool = True) -> list[tuple[str, str]]:
    """Return (interface name, address) for every address, by default only of the interfaces that are up."""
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
            if address and address.family in _PLACES and (interface.flags & INTERFACE_UP or not only_up):
                text = socket.inet_ntop(address.family, bytes(address.data[_PLACES[address.family]]))
                scoped = address.family == socket.AF_INET6 and any(address.data[_SCOPE])
                name = os.fsdecode(interface.name)
                found.append((name, f"{text}%{name}" if scoped else text))
            entry = interface.next
    finally:
        libc.freeifaddrs(first)
    return found
