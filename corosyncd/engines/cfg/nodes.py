"""Derives node and link status from the configuration map and the statistics.

Addresses come from ``runtime.members.<id>.ip``, which holds the resolved ones, or else from the nodelist.

Sources: docs/protocol/services.md §6.4, docs/protocol/tools.md §3.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping

from coroipc.layouts import encode
from corosyncd.engines.engine import Host
from corosyncd.icmap.link_statistics import links_to
from corosyncd.icmap.runtime_keys import RESOLVED
from corosyncd.icmap.values import Value, integer_of, text_of
from libcfg.messages import LINK_SLOTS, LinkStatus, NodeStatus

DEFAULT_NETMTU = 1500
UDP_OVERHEAD = 90
"""The bytes of each datagram that are unavailable to Totem on the udp and udpu transports."""

_NODE_ID_KEY = re.compile(r"nodelist\.node\.(\d+)\.nodeid")
_LINK_ADDRESS = re.compile(r"r\((\d+)\) ip\(([^)]+)\)")
_NO_LINK = LinkStatus()


class NodeList:
    """The nodes, their addresses and their last status, as long as no key changes."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.positions = _positions(host)
        self.uses_knet = text_of(host.key("totem.transport")) not in ("udp", "udpu")
        """Only knet tracks link state; udp and udpu infer it from the membership."""
        self._addresses: dict[int, Mapping[int, str]] = {}
        self._replies: dict[int, tuple[Mapping[str, Value], bytes]] = {}

    def addresses(self, node_id: int) -> Mapping[int, str]:
        """Return a node's addresses by link number. An unknown node has none."""
        found = self._addresses.get(node_id) or _link_addresses(self._host, self.positions.get(node_id), node_id)
        if found:
            self._addresses[node_id] = found
        return found

    def knet_reply(self, node_id: int, states: Mapping[str, Value]) -> bytes:
        """Return a node's encoded status on knet. It is built again only if the ``states`` of its links have changed."""
        last = self._replies.get(node_id)
        if last is None or last[0] != states:
            last = self._replies[node_id] = states, encode(knet_node_status(self._host, self, node_id, states))
        return last[1]


def _positions(host: Host) -> dict[int, int]:
    """Return each node's position in the nodelist, by node id."""
    found = {}
    for name, value in host.keys("nodelist.node."):
        match = _NODE_ID_KEY.fullmatch(name)
        if match is not None:
            found[integer_of(value, 0)] = int(match[1])
    local = host.key("nodelist.local_node_pos")
    if local is not None:
        found.setdefault(host.node_id, integer_of(local, 0))
    return found


def joined(host: Host, node_id: int) -> bool:
    """Return whether the node is a member of the current ring."""
    return text_of(host.key(f"runtime.members.{node_id}.status")) == "joined"


def _link_addresses(host: Host, position: int | None, node_id: int) -> dict[int, str]:
    resolved = dict(_LINK_ADDRESS.findall(text_of(host.key(f"runtime.members.{node_id}.ip"))))
    found = {int(link): address for link, address in resolved.items() if _is_address(address)}
    if position is not None:
        for link in range(LINK_SLOTS):
            name = f"ring{link}_addr"
            address = text_of(host.key(f"{RESOLVED}{node_id}.{name}") or host.key(f"nodelist.node.{position}.{name}"))
            if link not in found and _is_address(address):
                found[link] = address
    return dict(sorted(found.items()))


def udp_node_status(host: Host, listed: NodeList, node_id: int) -> NodeStatus:
    """Return a node's status on udp or udpu.

    As in Corosync, there is one link, whose ``source`` is the peer's address. A node that is not in the nodelist has no links.
    """
    if node_id not in listed.positions:
        return NodeStatus(node_id)
    reachable = joined(host, node_id)
    mtu = integer_of(host.key("totem.netmtu"), DEFAULT_NETMTU) - UDP_OVERHEAD
    link = LinkStatus(True, reachable, False, max(mtu, 0), listed.addresses(node_id).get(0, ""))
    return NodeStatus(node_id, reachable, links=_slots({0: link}))


def knet_node_status(host: Host, listed: NodeList, node_id: int, statistics: Mapping[str, Value]) -> NodeStatus:
    """Return a node's status on knet, with the state of each link to it."""
    own = listed.addresses(host.node_id)
    links = {}
    for number, address in listed.addresses(node_id).items():
        if number < LINK_SLOTS:
            enabled, connected, mtu = _knet_link(statistics, node_id, number)
            links[number] = LinkStatus(bool(enabled), bool(connected), False, mtu, own.get(number, ""), address)
    return NodeStatus(node_id, joined(host, node_id), links=_slots(links))


def knet_link_flags(host: Host, listed: NodeList, link: int, statistics: Mapping[str, Value]) -> str:
    """Return a link's status as one character per node, in id order: ``n`` for this node, else 1 (enabled) + 2 (connected)."""
    flags = ""
    for node_id in sorted(listed.positions):
        enabled, connected, _ = _knet_link(statistics, node_id, link)
        flags += "n" if node_id == host.node_id else str(bool(enabled) + 2 * bool(connected))
    return flags


def _knet_link(statistics: Mapping[str, Value], node_id: int, link: int) -> tuple[int, ...]:
    prefix = f"{links_to(node_id)}link{link}."
    return tuple(integer_of(statistics.get(prefix + name), 0) for name in ("enabled", "connected", "mtu"))


def _slots(links: Mapping[int, LinkStatus]) -> tuple[LinkStatus, ...]:
    return tuple(links.get(number, _NO_LINK) for number in range(LINK_SLOTS))


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
