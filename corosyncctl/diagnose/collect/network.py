"""Probes the network between the nodes, independently of the daemons: ping, and ARP for duplicate addresses.

Sources: ping(8), packet(7), RFC 5227.
"""

from __future__ import annotations

import re
import select
import shutil
import socket
import struct
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address
from typing import Final

from corosyncctl.cluster.interfaces import Interface
from corosyncctl.cluster.programs import PING_SEND_BUFFER, output_of
from corosyncctl.cluster.snapshot import Snapshot
from corosyncctl.diagnose.model.observations import Network, Peer
from corosyncd.config.addresses import is_numeric
from corosyncd.config.resolver import lookup

PINGS: Final = 5
"""The number of small pings sent to each address, and also of full-sized ones."""
PINGS_AT_ONCE: Final = 64
"""The maximum number of concurrent ping processes."""
PING_SECONDS: Final = 10.0
"""The time after which a ping process is killed."""
ARP_SECONDS: Final = 0.5
HEADERS: Final = {4: 28, 6: 48}
"""Bytes that IP and ICMP add to ping's payload, by IP version."""
_ETH_P_ARP: Final = 0x0806
_ARP: Final = struct.Struct("!HHBBH6s4s6s4s")
_ETHERNET: Final = 1


def survey(snapshot: Snapshot) -> Network:
    """Probe every address of the cluster. Loopback addresses are skipped, since they always answer."""
    usable = [each for each in snapshot.interfaces if each.carrier and each.name != "lo"]
    mtus = {each.link: each.mtu for each in usable}
    others = (node for node in snapshot.nodes if node.id != snapshot.node)
    targets = [(node.name, link.address, mtus[link.number]) for node in others for link in node.links if link.number in mtus]
    with ThreadPoolExecutor(1) as pool:
        pinged = pool.submit(ping_all, targets, snapshot.ip_version)
        claimed = _claimed_twice(snapshot, usable)
    return Network(pinged.result(), mtus, claimed)


def _claimed_twice(snapshot: Snapshot, usable: Sequence[Interface]) -> dict[str, tuple[str, ...]] | None:
    """Return the duplicated addresses on the segments of these interfaces; None if a segment could not be probed."""
    own = {link.address for node in snapshot.nodes if node.id == snapshot.node for link in node.links}

    def probe(card: Interface) -> dict[str, tuple[str, ...]] | None:
        wanted = [link.address for node in snapshot.nodes for link in node.links if link.number == card.link]
        return duplicates(card.name, wanted, own, snapshot.ip_version)

    with ThreadPoolExecutor(len(usable) or 1) as pool:
        answers = list(pool.map(probe, usable))
    found = {address: macs for answer in answers for address, macs in (answer or {}).items()}
    # With an interface down, it is unknown how many interfaces share a segment, so assume that all of them do.
    if len(usable) < len(snapshot.interfaces):
        found = {address: macs for address, macs in found.items() if address in own or len(macs) > len(snapshot.interfaces)}
    return found if found or (answers and None not in answers) else None


def _numeric(address: str, ip_version: str) -> str:
    """Return the address that the daemon would use, or "" if the name does not resolve."""
    return str(ip_address(address)) if is_numeric(address) else lookup(address, ip_version) or ""


def ping_all(targets: Sequence[tuple[str, str, int]], ip_version: str = "ipv6-4") -> tuple[Peer, ...] | None:
    """Ping each (name, address, MTU) with small packets and, given an MTU, with full-sized ones. Return None without ping."""
    if shutil.which("ping") is None:
        return None
    with ThreadPoolExecutor(PINGS_AT_ONCE) as pool:
        small = pool.map(lambda target: _ping(target[1], ip_version, 0), targets)
        large = pool.map(lambda target: _ping(target[1], ip_version, target[2])[1] if target[2] else None, targets)
    # Lost large pings say nothing about their size if small ones are lost too.
    return tuple(
        Peer(
            *(name, address, seconds),
            long_passes=bool(long) if long or (short, long) == (PINGS, 0) else None,
            unresolved=short == 0 and _is_unresolved(_numeric(address, ip_version)),
        )
        for (name, address, _), (seconds, short), long in zip(targets, small, large, strict=True)
    )


def _is_unresolved(address: str) -> bool:
    """Return whether the kernel has asked in vain for an address's card. Hardly any firewall filters those requests."""
    return bool(output_of(("ip", "neighbour", "show", "to", address.partition("%")[0], "nud", "failed", "nud", "incomplete")))


def _ping(address: str, ip_version: str, mtu: int) -> tuple[float | None, int | None]:
    """Return the shortest round trip in seconds, and the number of replies. That is None if ping fails, as without -M."""
    numeric = _numeric(address, ip_version)  # ping itself might choose the other address family.
    # Only iputils has these options. The small pings do without, since all of them fit into any send buffer.
    options = ("-M", "do", "-s", str(mtu - HEADERS[6 if ":" in numeric else 4]), *PING_SEND_BUFFER) if mtu else ()
    command = ["ping", "-n", "-q", "-c", str(PINGS), "-i", "0.2", "-W", "1", *options, "--", numeric]
    output = (numeric and output_of(command, PING_SECONDS, check=False)) or ""
    shortest, replies = re.search(r"= ([\d.]+)/", output), re.search(r"packets transmitted, (\d+) ", output)
    return float(shortest[1]) / 1000 if shortest else None, int(replies[1]) if replies else None


def duplicates(
    interface: str, addresses: Sequence[str], own: set[str], ip_version: str = "ipv6-4"
) -> dict[str, tuple[str, ...]] | None:
    """Return the MAC addresses that claim each duplicated IP address.

    Return None unless IPv4, Ethernet and CAP_NET_RAW are available.

    The probes have the sender address 0.0.0.0, so they change no host's ARP cache. Linux answers ARP for an address on all of its
    interfaces, so each node is allowed as many MAC addresses as this host has interfaces on the segment.
    """
    claims: dict[str, set[bytes]] = defaultdict(set)
    try:
        wanted = {socket.inet_aton(_numeric(address, ip_version)): address for address in addresses}
        with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(_ETH_P_ARP)) as sock:
            sock.bind((interface, _ETH_P_ARP))
            *_, hardware, mac = sock.getsockname()
            if hardware != _ETHERNET:
                return None
            for target in wanted:
                probe = _ARP.pack(_ETHERNET, 0x0800, 6, 4, 1, mac, bytes(4), bytes(6), target)
                sock.sendto(probe, (interface, _ETH_P_ARP, 0, 0, b"\xff" * 6))
            deadline = time.monotonic() + ARP_SECONDS
            while (left := deadline - time.monotonic()) > 0 and select.select([sock], [], [], left)[0]:
                *_, operation, sender_mac, sender, _, _ = _ARP.unpack(sock.recv(_ARP.size).ljust(_ARP.size, b"\0"))
                if operation == 2 and sender in wanted:
                    claims[wanted[sender]].add(sender_mac)
        local = {_mac(name) for _, name in socket.if_nameindex()}
    except OSError:
        return None
    for address in own.intersection(addresses):
        claims[address].add(mac)
    cards = max([1, *(len(macs & local) for macs in claims.values())])
    return {
        address: tuple(sorted(each.hex(":") for each in macs))
        for address, macs in claims.items()
        if (macs - local if address in own else len(macs) > cards)
    }


def _mac(interface: str) -> bytes:
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as sock:
        sock.bind((interface, 0))
        return bytes(sock.getsockname()[-1])
