"""Decides whether a node may start although some names in the nodelist do not resolve.

The map keeps the whole nodelist, so expected votes and timeouts are unaffected. A node without an address is omitted from the
ring's node list. If the other members can reach that node, the local node's list differs from theirs and it stays out of the
ring, rather than forcing the ring to choose between the two (docs/internals/membership.md, "Node lists that differ").
"""

from __future__ import annotations

from ipaddress import ip_address

from corosyncd.config import knet, udp
from corosyncd.config.addresses import is_numeric
from corosyncd.config.document import Document
from corosyncd.config.problems import RingNode, UnresolvedLink
from corosyncd.config.rules import expects_too_few_votes, totem_settings


def unresolved_links(document: Document, nodes: list[RingNode]) -> list[UnresolvedLink]:
    """Return the configured addresses that are missing from ``nodes``."""
    return [
        UnresolvedLink(node.position, node.node_id, node.name, link, written.text)
        for node in nodes
        for link, written in sorted(document.nodes[node.position].addresses.items())
        if link not in node.links
    ]


def is_safe(document: Document, nodes: list[RingNode], local: RingNode | None, unresolved: list[UnresolvedLink]) -> bool:
    """Return whether the local node may start without the ``unresolved`` links."""
    if local is None or not local.links or len(document.problems.awaited) > len(unresolved):
        return False
    if _has_fallback_address(document, local):
        return False
    if any(node.links and not node.links.keys() & local.links.keys() for node in nodes):
        return False
    if all(node.links for node in nodes):
        return True
    if udp.used(document):
        return False  # The peer would receive our multicasts but never a reply, which would repeatedly stall its ring.
    return bool(totem_settings(document)["nodelist_check"]) and not _could_split(document)


def needs_own_address(document: Document) -> bool:
    """Return whether the local node must wait for its own address. With knet it need not, as Corosync also starts without it."""
    return not knet.used(document) and len(document.nodes) > 1 and _could_split(document)


def _has_fallback_address(document: Document, local: RingNode) -> bool:
    """Return whether a local name resolved to a loopback or link-local address, as nss-myhostname does while DNS is down.

    Starting would be unsafe, because a running node never changes its address.
    """
    written = document.nodes[local.position].addresses
    named = [ip_address(address.partition("%")[0]) for link, address in local.links.items() if not is_numeric(written[link].text)]
    return any(address.is_loopback or address.is_link_local for address in named)


def _could_split(document: Document) -> bool:
    """Return whether a node that starts in isolation could become quorate alongside, or instead of, the quorate partition."""
    number = document.number
    if not document.text("quorum.provider"):
        return True
    if expects_too_few_votes(document):
        return True
    if document.text("quorum.device.net.keep_active_partition_tie_breaker").lower() in ("off", "no", "0"):
        return True
    two_node = number("quorum.two_node")
    shrinks = two_node or number("quorum.last_man_standing") or number("quorum.allow_downscale")
    return bool(shrinks) and not number("quorum.wait_for_all", two_node)
