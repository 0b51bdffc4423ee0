"""Network faults for a single node in a namespace. ``Lab`` provides partitions."""

from __future__ import annotations

from typing import Protocol

from corosynclab.namespaces import Namespaces


class FaultTarget(Protocol):
    """The part of ``Node`` that ``Faults`` uses."""

    number: int

    def run(self, *command: str) -> object: ...


class Faults:
    """Controls a node's firewall and cable, as ``node.faults``. Rules last until ``clear`` is called."""

    def __init__(self, node: FaultTarget, network: Namespaces) -> None:
        self._node = node
        self._network = network

    def drop(self, permille: float, link: int | None = None) -> None:
        """Randomly drop ``permille`` of every 1000 incoming ring datagrams (UDP ports 5404 to 5412), on one link or on all."""
        source = "" if link is None else f"ip saddr {self._network.subnet(link)} "
        self._rule(f"{source}udp dport 5404-5412 numgen random mod 100000 <= {round(permille * 100) - 1} drop")

    def block(self, *sources: int, reject: bool = False) -> None:
        """Silently drop all packets from these nodes. With ``reject``, refuse their UDP datagrams with ICMP errors instead."""
        what = "meta l4proto udp reject" if reject else "drop"
        if addresses := [address for source in sources for address in self._network.addresses(source)]:
            self._rule(f"ip saddr {{ {', '.join(addresses)} }} {what}")

    def mute(self) -> None:
        """Drop every UDP datagram that the node sends to other hosts."""
        self._rule('oifname "eth0" meta l4proto udp drop', "output")

    def clear(self) -> None:
        """Remove all rules."""
        self._node.run("nft", "flush", "ruleset")

    def _rule(self, rule: str, hook: str = "input") -> None:
        chain = f"add table inet lab; add chain inet lab {hook} {{ type filter hook {hook} priority 0; }}"
        self._node.run("nft", f"{chain}; add rule inet lab {hook} {rule}")

    def unplug(self) -> None:
        """Disconnect the node's cable from the switch, so that its interface loses carrier."""
        self._network.plug(self._node.number, into_switch=False)

    def plug(self) -> None:
        """Reconnect the node's cable."""
        self._network.plug(self._node.number, into_switch=True)
