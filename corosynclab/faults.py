"""What can be wrong with the network of one node in a namespace, beside the partitions of a ``Lab``."""

from __future__ import annotations

from typing import Protocol

from corosynclab.namespaces import Namespaces


class FaultTarget(Protocol):
    """What faults need from a ``Node``."""

    number: int

    def run(self, *command: str) -> object: ...


class Faults:
    """Rules of the node's own firewall, until ``clear``; and its cable. Used as ``node.faults``."""

    def __init__(self, node: FaultTarget, network: Namespaces) -> None:
        self._node = node
        self._network = network

    def drop(self, permille: float, link: int | None = None) -> None:
        """Lose that many of 1000 datagrams of the ring (UDP ports 5404 to 5412), at random; on one link, or on all."""
        source = "" if link is None else f"ip saddr {self._network.subnet(link)} "
        self._rule(f"{source}udp dport 5404-5412 numgen random mod 100000 <= {round(permille * 100) - 1} drop")

    def block(self, *sources: int, reject: bool = False) -> None:
        """Refuse everything from these nodes silently or, with ``reject``, their datagrams as a firewall that answers."""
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
        """Take the node's cable out of the switch: its interface has no carrier."""
        self._network.plug(self._node.number, into_switch=False)

    def plug(self) -> None:
        """Put the cable in again."""
        self._network.plug(self._node.number, into_switch=True)
