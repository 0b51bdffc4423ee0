"""Validates the nodelist, resolves its addresses and assigns node ids.

Source: docs/protocol/configuration.md §5 and §13.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_address

from corosyncd.config import knet, udp
from corosyncd.config.addresses import default_ip_version, is_numeric, unusable
from corosyncd.config.document import Document, NodeEntry
from corosyncd.config.problems import RingNode
from corosyncd.config.reader import quoted
from corosyncd.config.schema import DEFAULT_PORT
from corosyncd.config.typos import address_fault
from corosyncd.icmap.values import uint32

HIGH_BIT = 1 << 31
_RESOLVABLE = "a resolvable address"
_HOST_NAME = re.compile(r"[\w.-]+", re.ASCII)

Lookup = Callable[[str], str | None]


def ip_version(document: Document) -> str:
    """Return the effective ``totem.ip_version``."""
    return document.text("totem.ip_version", default_ip_version(document.text("totem.transport")))


def port_of_link(document: Document, link: int) -> int:
    """Return a link's ``mcastport``. The default is 5405 plus the link number, or plus twice the link number with broadcast."""
    step = 2 if udp.broadcasts(document, link) else 1
    return document.number(f"totem.interface.{link}.mcastport") or DEFAULT_PORT + link * step


def nodes_on_link_0(document: Document) -> int:
    """Return the node count that scales the token timeout."""
    return sum(1 for node in document.nodes if 0 in node.addresses)


def ring_nodes(document: Document, lookup: Lookup, lookup_ipv4: Lookup) -> list[RingNode]:
    """Validate the nodelist, and return the nodes that have an address and no errors.

    At startup, links whose names do not resolve yet are omitted, so a node may have none. ``lookup_ipv4`` is used for generated
    node ids, which derive from IPv4 addresses regardless of ``ip_version``.
    """
    links = _check_links(document)
    if not links:
        return []
    link = links[0]
    found: list[RingNode] = []
    ids: dict[int, NodeEntry] = {}
    for entry in document.nodes:
        if link not in entry.addresses:
            message = "this node has no ring0_addr, so nothing can be sent to it; add its address or remove the node"
            document.warning(f"nodelist.node.{entry.position}", message)
            continue
        node = _ring_node(document, entry, links, lookup, lookup_ipv4)
        if node is not None and _is_new_id(document, node, ids, entry):
            found.append(node)
    _check_names(document)
    for each in links:
        _check_families(document, found, each)
        _check_loopback(document, [node for node in found if each in node.links], each)
    return found


def _check_links(document: Document) -> tuple[int, ...]:
    """Return the link numbers in use, or an empty tuple if there are none or the transport cannot support them."""
    used = {link for node in document.nodes for link in node.addresses}
    if not used:
        if not any(problem.key.startswith("nodelist") for problem in document.problems.errors):
            message = "no node has an address; list every node under nodelist.node with its ring0_addr"
            document.error("nodelist", message, "at least one node with ring0_addr", found="")
        return ()
    if knet.used(document):
        _check_every_link(document, used)
    elif len(used) > 1:
        transport = document.text("totem.transport")
        for node in document.nodes:
            for link in sorted(node.addresses)[1:] or (sorted(node.addresses) if min(node.addresses, default=0) else []):
                message = f"{len(used)} links are configured, but {transport} has one; remove this address"
                document.error(f"nodelist.node.{node.position}.ring{link}_addr", message, "ring0_addr")
        return ()
    for other in sorted(document.links.keys() - used):
        message = f"link {other} is configured here, but no node has ring{other}_addr; remove this section"
        key, allowed = "totem.interface.linknumber", ", ".join(map(str, sorted(used)))
        document.error(key, message, allowed, found=str(other), place=document.links[other])
    return tuple(sorted(used))


def _check_every_link(document: Document, used: set[int]) -> None:
    """Check that every node has an address on every link, and a name if there are several links."""
    for node in document.nodes:
        path = f"nodelist.node.{node.position}"
        for link in sorted(used - node.addresses.keys()) if node.addresses else ():
            message = f"this node has no ring{link}_addr, but others have; give every node an address on every link"
            document.error(f"{path}.ring{link}_addr", message, _RESOLVABLE)
        if len(used) > 1 and not node.name:
            message = "with several links every node needs a name; add it"
            document.error(f"{path}.name", message, "the host's name", found="nothing", place=node.fields.place)


def _ring_node(
    document: Document, entry: NodeEntry, links: tuple[int, ...], lookup: Lookup, lookup_ipv4: Lookup
) -> RingNode | None:
    """Resolve a node's addresses and id. Return None if it has errors or its id cannot be determined yet."""
    resolved = {link: _resolve(document, entry, link, lookup) for link in links if link in entry.addresses}
    addresses = {link: address for link, address in resolved.items() if address is not None}
    if any(document.problems.refused(f"nodelist.node.{entry.position}.ring{link}_addr") for link in resolved.keys() - addresses):
        return None
    if not addresses and not entry.node_id and not knet.used(document):
        return None  # Its id would be derived from the unresolved address.
    node_id = _node_id(document, entry, links[0], addresses.get(links[0], ""), lookup_ipv4)
    return None if node_id is None else RingNode(entry.position, node_id, entry.name, addresses)


def _resolve(document: Document, entry: NodeEntry, link: int, lookup: Lookup) -> str | None:
    """Return a node's numeric address on a link, or None if it is invalid or does not resolve yet."""
    key = f"nodelist.node.{entry.position}.ring{link}_addr"
    written = entry.addresses[link]
    if fault := address_fault(written.text):
        fault = f"{quoted(written.text)} {fault}"
    temporary = "" if fault else _awaited(written.text)
    try:
        resolved = lookup(written.text) if written.text else None
    except TimeoutError:
        message = (
            f"no name server has responded for {quoted(written.text)}; correct name resolution, or set the numeric address, "
            "here or in /etc/hosts"
        )
        document.error(key, fault or message, _RESOLVABLE, temporary=temporary)
        return None
    if resolved is None:
        document.error(key, fault or _unresolved(document, written.text), _RESOLVABLE, temporary=temporary)
        return None
    if objection := unusable(resolved):
        document.error(key, *objection)
        return None
    if fault:  # The address looks malformed but resolves, so only warn: Corosync accepts it.
        document.warning(key, fault, found=written.text)
    return resolved


def _awaited(text: str) -> str:
    """Describe what the daemon must wait for before this address can resolve. Return "" if it never can."""
    if is_numeric(text):
        interface = text.partition("%")[2]
        return f"the interface {quoted(interface)}" if interface and ":" in text else ""
    return f"the name {quoted(text)} to resolve" if _HOST_NAME.fullmatch(text) else ""


def _node_id(document: Document, entry: NodeEntry, link: int, address: str, lookup_ipv4: Lookup) -> int | None:
    """Return the node's id, deriving it from the IPv4 address if it is not set. knet needs an explicit id that fits 16 bits."""
    key = f"nodelist.node.{entry.position}.nodeid"
    written = entry.addresses[link]
    node_id = entry.node_id
    if knet.used(document) and not 0 < node_id < knet.NODE_ID_LIMIT:
        if not document.problems.refused(key):
            message = "with knet every node needs a nodeid below 65536; give each node a unique number"
            document.error(key, message, "a number from 1 to 65535", found=str(node_id or "nothing"), place=entry.fields.place)
        return None
    if node_id == 0:
        if "nodeid" in entry.fields.values:
            message = "0 is not a valid node id; give the node a unique number, or remove the line to derive one from its address"
            document.error(key, message, "a number from 1 to 4294967295", upstream_accepts=True)
        if document.problems.refused(key):
            return None
        if ":" in address and not is_numeric(written.text):
            with suppress(TimeoutError):
                address = lookup_ipv4(written.text) or address
        if ":" in address:
            message = "a node with an IPv6 address needs a nodeid; give each node a unique number"
            document.error(key, message, "a number from 1 to 4294967295", place=written.place)
            return None
        node_id = int(ip_address(address))
        if document.text("totem.clear_node_high_bit") == "yes":
            node_id &= ~HIGH_BIT
        document.store(key, uint32(node_id), written.place)
    return node_id


def _unresolved(document: Document, address: str) -> str:
    """Return the error message for an address that does not resolve."""
    host, _, interface = address.partition("%")
    if interface and interface not in (name for _, name in socket.if_nameindex()):
        return f"{host} is to be reached through the interface {quoted(interface)}, which this host does not have"
    return (
        f"the address {quoted(address)} cannot be resolved (ip_version {ip_version(document)}); use a numeric address, or a "
        "name that this host can resolve"
    )


def _is_new_id(document: Document, node: RingNode, ids: dict[int, NodeEntry], entry: NodeEntry) -> bool:
    first = ids.setdefault(node.node_id, entry)
    if first is entry:
        return True
    how = f" (made from {node.address})" if entry.node_id == 0 else ""
    message = f"the node id {node.node_id}{how} is already used by the node on line {first.fields.place.line}; it must be unique"
    key, place = f"nodelist.node.{node.position}.nodeid", entry.fields.place_of("nodeid")
    document.error(key, message, "a number that no other node has", found=str(node.node_id), place=place)
    return False


def _check_loopback(document: Document, nodes: list[RingNode], link: int) -> None:
    """Warn about a loopback address on a link that also has other addresses, since those nodes cannot reach each other."""
    loopback = [node for node in nodes if ip_address(node.links[link].partition("%")[0]).is_loopback]
    if len(loopback) == len(nodes):
        return
    for node in loopback:
        written = document.nodes[node.position].addresses[link]
        message = (
            f"{quoted(written.text)} resolves to {node.links[link]}, a loopback address, so this host and the other nodes "
            "cannot reach each other; use the node's address on the network, or take its name out of the 127... lines of "
            "/etc/hosts"
        )
        document.warning(f"nodelist.node.{node.position}.ring{link}_addr", message, found=written.text)


def _check_families(document: Document, nodes: list[RingNode], link: int) -> None:
    """Check that a link's addresses are unique and of the same family."""
    seen: dict[str, RingNode] = {}
    with_link = [node for node in nodes if link in node.links]
    for node in with_link:
        address, other = node.links[link], with_link[0].links[link]
        key = f"nodelist.node.{node.position}.ring{link}_addr"
        if (":" in address) != (":" in other):
            family, wanted = (6, 4) if ":" in address else (4, 6)
            message = f"{address} is IPv{family}, but {other} is IPv{wanted}; use one family on a link"
            document.error(key, message, f"an IPv{wanted} address", found=address)
        first = seen.setdefault(address, node)
        if first is not node:
            line = document.nodes[first.position].fields.place.line
            message = f"the node on line {line} also has the address {address}; it must be unique"
            document.error(key, message, "an address that no other node has", found=address)


def _check_names(document: Document) -> None:
    """Check that node names are unique. A host would match the first duplicate, and could take another node's id."""
    seen: dict[str, NodeEntry] = {}
    for node in document.nodes:
        first = seen.setdefault(node.name, node)
        if node.name and first is not node:
            message = f"the node on line {first.fields.place.line} also has the name {quoted(node.name)}; it must be unique"
            document.error(f"nodelist.node.{node.position}.name", message, "a name that no other node has")
