"""The multicast settings of the udp transport.

Source: corosync.conf(5); docs/protocol/totem.md §4, docs/protocol/configuration.md §4.
"""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import ip_address

from corosyncd.config.addresses import BROADCAST, is_numeric
from corosyncd.config.defaults import default_number
from corosyncd.config.document import Document
from corosyncd.config.reader import quoted
from corosyncd.config.settings import MulticastSettings
from corosyncd.icmap.values import text, uint16


def used(document: Document) -> bool:
    """Return whether the transport is udp."""
    return document.text("totem.transport") == "udp"


def broadcasts(document: Document, link: int = 0) -> bool:
    """Return whether a link uses broadcast instead of multicast."""
    return used(document) and document.text(f"totem.interface.{link}.broadcast") == "yes"


def group_of_cluster(name: str, family: int) -> str:
    """Derive the multicast address from the cluster name, as Corosync does. ``family`` is 4 or 6."""
    number = 0
    for byte in name.encode(errors="surrogateescape"):
        number = number * 2 + byte - (byte & 0x80) * 2  # C's char is signed.
    number &= 0xFFFF
    return f"ff15::{number:x}" if family == 6 else f"239.192.{number >> 8}.{number % 255}"


def groups(document: Document, lookup: Callable[[str], str | None]) -> dict[int, str]:
    """Return the valid ``mcastaddr`` settings as numeric addresses, by link. Corosync resolves them for every transport."""
    found = {}
    for link in sorted(document.links):
        key = f"totem.interface.{link}.mcastaddr"
        if not (written := document.text(key)):
            continue
        try:
            address = written if is_numeric(written) else lookup(written)
        except TimeoutError:
            message = f"no name server has responded for {quoted(written)}; correct name resolution, or set the numeric address"
            document.error(key, message, "a multicast address", temporary=f"the name {quoted(written)} to resolve")
            continue
        if address and ip_address(address.partition("%")[0]).is_multicast:
            found[link] = address
        else:
            message = f"{quoted(written)} is not a multicast address; remove this key: udp derives one from cluster_name"
            document.error(key, message, "a multicast address", upstream_accepts=bool(address) and not used(document))
    return found


def settings(document: Document, own_address: str, port: int, address: str) -> MulticastSettings:
    """Return the udp transport's settings. As in Corosync, the effective address and port are also stored in the map.

    ``address`` is the configured multicast group, if any.
    """
    prefix = "totem.interface.0."
    name, family = document.text("totem.cluster_name"), 6 if ":" in own_address else 4
    if broadcasts(document):
        address = BROADCAST
        if family == 6:
            message = "IPv6 has no broadcasts; remove this key, or give the nodes IPv4 addresses"
            document.error(prefix + "broadcast", message, "no")
    elif address and (":" in address) != (family == 6):
        message = f"{address} is not in the nodes' address family; omit it to derive an address from cluster_name"
        document.error(prefix + "mcastaddr", message, f"a multicast address of IPv{family}")
    elif not name and not document.text(prefix + "mcastaddr"):
        message = "the multicast address is derived from cluster_name, which is not set; add it, the same on every node"
        document.error("totem.cluster_name", message, "a name", found="nothing")
    address = address or group_of_cluster(name, family)
    place = document.place("totem")
    if prefix + "mcastaddr" not in document.values:
        document.store(prefix + "mcastaddr", text(address), place)
    if prefix + "mcastport" not in document.values:
        document.store(prefix + "mcastport", uint16(port), place)
    ttl = document.number(prefix + "ttl", default_number(prefix + "ttl"))
    if not ttl and not ip_address(own_address).is_loopback:
        document.warning(prefix + "ttl", "with 0, multicasts would not reach other hosts; using 1", found="0")
        ttl = 1
    return {
        "address": address,
        "ttl": ttl,
        "interface_check": (document.number("totem.downcheck") or default_number("totem.downcheck")) / 1000,
    }
