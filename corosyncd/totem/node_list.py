"""The node list against the running ring: which nodes are where the list says, and which have another list.

Totem knows nodes by id alone, and a token reaches only ids that the node list has. A node with another id than the lists say, or
with another list, would enter a ring that cannot carry messages; upstream lets it in. So every frame that can change the
membership is compared with the list. The sender must be listed, at the address that the datagram came from, and must not ask for
nodes that the list lacks; otherwise the frame is dropped. Names and the order of entries have no effect.

What a node does about those who differ is in ``gather``. See docs/internals/membership.md, "Node lists that differ".
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

FIRST_TRIAL: Final = 5.0
LONGEST_TRIAL: Final = 600.0
"""Seconds until nodes that differ get another chance; twice as many after each trial."""
_UNHEARD: Final = -1
"""Stands for all nodes that others ask for and that this node has never heard."""


def contradictions(known: Mapping[int, str], wanted: Mapping[int, str], members: Collection[int], link: int = 0) -> list[str]:
    """Why a running node cannot take another node list: no node may get another address, and no member of the ring another id."""
    owners = {address: node for node, address in known.items()}
    found = []
    for node, address in wanted.items():
        if node in known and known[node] != address:
            found.append(f"new config has different address for link {link} (addr changed from {known[node]} to {address})")
        elif node not in known and owners.get(address) in members and owners[address] not in wanted:
            found.append(f"new config has different nodeid for {address} (nodeid changed from {owners[address]} to {node})")
    return [f"{text}. Internal value was NOT changed." for text in found]


def _repeated(addresses: Iterable[str]) -> list[str]:
    return [address for address, count in Counter(addresses).items() if count > 1]


@dataclass(slots=True, eq=False)
class NodeList:
    """The configured nodes, and who contradicts them. An empty list accepts everybody."""

    _node_id: int
    addresses: dict[int, str] = field(default_factory=dict)
    """Node id to address."""
    source: int = 0
    """The listed node at whose address the present datagram was sent; 0 where that is not known."""
    misnamed: dict[int, int] = field(default_factory=dict)
    """A listed node to the other id that its host uses."""
    differing: dict[int, set[int]] = field(default_factory=dict)
    """Nodes that this one cannot form a ring with, by its own list or by theirs, to the nodes they want that it lacks."""
    agreeing: set[int] = field(default_factory=set)
    """Nodes that it can form a ring with, as far as their last joins tell."""
    _confirmed: set[int] = field(default_factory=set)
    """Nodes that were heard from the address that the list gives them."""
    _sharing: dict[int, set[int]] = field(default_factory=dict)
    """Nodes that have an address together with others, to these others."""
    _backoff: float = 0.0
    judges_from: float = 0.0
    """When this node may find itself to be the odd one: others need time to read a list that has lost a living node."""

    def replace(self, addresses: Mapping[int, str]) -> None:
        """Take another list. Whatever contradicted the last one has to show itself again."""
        self.addresses = dict(addresses)
        at = {address: {node for node in addresses if addresses[node] == address} for address in _repeated(addresses.values())}
        self._sharing = {node: nodes - {node} for nodes in at.values() for node in nodes}
        self.misnamed.clear()
        self.forgive()
        self._confirmed.clear()
        self._backoff = 0.0

    def confirms(self, sender: int, members: Iterable[int]) -> bool:
        """Whether a sender is listed at the address of the present datagram.

        One false frame does not make a member of the installed ring count as misnamed: a forged frame must not exclude it.
        """
        if not self.addresses:
            return True
        source = self.source
        if sender in self.addresses and source in (0, sender):
            self.misnamed.pop(sender, None)
            self._confirmed.add(sender)
            return True
        if source and source not in members:
            self.misnamed[source] = sender
        return False

    def lacks(self, nodes: Iterable[int]) -> set[int]:
        """Those of the nodes that are not in the list, or live at another address than the list says; never this node."""
        if not self.addresses:
            return set()
        wanted = set(nodes)
        lacking = wanted.difference(self.addresses)
        if self.misnamed:
            lacking |= wanted & set(self.misnamed.values()) - self._confirmed
        if self._sharing:
            present = self._confirmed | {self._node_id}
            lacking.update(node for node in wanted & self._sharing.keys() - present if self._sharing[node] & present)
        # Another host may use this node's id. Only the others can tell which of the two is right: they ignore the wrong one.
        lacking.discard(self._node_id)
        return lacking

    def judge(self, sender: int, lacking: set[int], *, agrees: bool) -> None:
        """Note whether a ring can be formed with a sender, and which nodes it wants that this one is ``lacking``."""
        node = self.source or sender
        if agrees:
            self.agreeing.add(node)
            self.differing.pop(node, None)
        else:
            self.differing[node] = lacking
            self.agreeing.discard(node)

    def outnumbered(self, members: Iterable[int]) -> bool:
        """Whether this node is the odd one.

        That is so where the nodes that differ, with one at least of those that they want and this node lacks, are more than this
        node, its ring's ``members`` and the others that agree.
        """
        hosts = {name: node for node, name in self.misnamed.items()}
        others = {hosts.get(node, _UNHEARD) for lacking in self.differing.values() for node in lacking}.union(self.differing)
        agreeing = self.agreeing.union(members).intersection(self.addresses) | {self._node_id}
        return len(others) > len(agreeing - others)

    def forgive(self) -> None:
        """Give the nodes that differ another chance."""
        self.differing.clear()
        self.agreeing.clear()

    def next_trial(self) -> float:
        """Seconds until the nodes that differ get another chance."""
        self._backoff = min(self._backoff * 2 or FIRST_TRIAL, LONGEST_TRIAL)
        return self._backoff
