"""Checks membership traffic against the node list, and tracks the nodes whose lists differ.

Totem identifies nodes by id alone, and the token can only be sent to ids in the node list. A node with the wrong id or a
different list would form a ring that cannot carry messages; upstream admits it. Here, a frame that can change the membership
is dropped unless its sender is listed at the datagram's source address and, if it is not yet a member, proposes only listed
nodes. Node names and the order of entries are irrelevant.

``list_mismatch`` acts on the results. See docs/internals/membership.md, "Node lists that differ".
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

FIRST_TRIAL: Final = 5.0
LONGEST_TRIAL: Final = 600.0
"""The first and the longest back-off, in seconds, before nodes with a different node list are retried."""
_UNHEARD: Final = -1
"""Placeholder id for all nodes that others propose but that this node has never heard from."""


def contradictions(known: Mapping[int, str], wanted: Mapping[int, str], members: Collection[int], link: int = 0) -> list[str]:
    """Return the errors that prevent a reload of the node list: a changed address, or a changed id of a member."""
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
    """The configured nodes, and the peers that conflict with them. An empty list accepts every node."""

    _node_id: int
    addresses: dict[int, str] = field(default_factory=dict)
    """Node id to address."""
    source: int = 0
    """The listed node at the current datagram's source address; 0 if unknown."""
    misnamed: dict[int, int] = field(default_factory=dict)
    """Maps a listed node to the different id that its host actually uses."""
    differing: dict[int, set[int]] = field(default_factory=dict)
    """Maps each node with an incompatible list to the nodes that it proposes and the local list lacks."""
    agreeing: set[int] = field(default_factory=set)
    """Nodes whose last joins were compatible with the local list."""
    _confirmed: set[int] = field(default_factory=set)
    """Nodes that have been heard from their listed address."""
    _sharing: dict[int, set[int]] = field(default_factory=dict)
    """Maps each node that shares its address to the other nodes at that address."""
    _backoff: float = 0.0

    def receive_from(self, source: int) -> bool:
        """Set ``source``, and return whether that node uses a wrong id."""
        self.source = source
        return source in self.misnamed

    def replace(self, addresses: Mapping[int, str]) -> None:
        """Replace the list and forget all recorded conflicts."""
        self.addresses = dict(addresses)
        at = {address: {node for node in addresses if addresses[node] == address} for address in _repeated(addresses.values())}
        self._sharing = {node: nodes - {node} for nodes in at.values() for node in nodes}
        self.misnamed.clear()
        self.clear_compatibility()
        self._confirmed.clear()
        self._backoff = 0.0

    def confirms(self, sender: int, members: Iterable[int]) -> bool:
        """Return whether ``sender`` is listed at the current datagram's source address.

        A member of the installed ring is never recorded as misnamed, so that a forged frame cannot exclude it.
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
        """Return the ``nodes`` that are unlisted or use a different address from the listed one, never including this node."""
        if not self.addresses:
            return set()
        wanted = set(nodes)
        lacking = wanted.difference(self.addresses)
        if self.misnamed:
            lacking |= wanted & set(self.misnamed.values()) - self._confirmed
        if self._sharing:
            present = self._confirmed | {self._node_id}
            lacking.update(node for node in wanted & self._sharing.keys() - present if self._sharing[node] & present)
        # Never report this node's own id, even if another host is using it. Only the peers can tell which host is genuine, and
        # they ignore the impostor.
        lacking.discard(self._node_id)
        return lacking

    def misplaced(self, nodes: Iterable[int]) -> set[int]:
        """Return the ``nodes`` whose address the list gives to another node, as opposed to those that it merely omits."""
        return self.lacks(nodes) & {*self.addresses, *self.misnamed.values()}

    def record_compatibility(self, sender: int, lacking: set[int], *, agrees: bool) -> None:
        """Record whether the sender's list is compatible, and the nodes that it proposes but the local list lacks."""
        node = self.source or sender
        if agrees:
            self.agreeing.add(node)
            self.differing.pop(node, None)
        else:
            self.differing[node] = lacking
            self.agreeing.discard(node)

    def outnumbered(self, members: Iterable[int]) -> bool:
        """Return whether this node's list is in the minority.

        One side is the listed nodes that differ, plus one for all unlisted nodes. The other is this node,
        its ring's ``members`` and the other nodes that agree.
        """
        hosts = {name: node for node, name in self.misnamed.items()}
        others = {hosts.get(node, _UNHEARD) for lacking in self.differing.values() for node in lacking}
        others.update(node for node in self.differing if node in self.addresses)
        agreeing = self.agreeing.union(members).intersection(self.addresses) | {self._node_id}
        return len(others) > len(agreeing - others)

    def clear_compatibility(self) -> None:
        """Forget which nodes agree or differ, so that all are retried."""
        self.differing.clear()
        self.agreeing.clear()

    def next_trial(self) -> float:
        """Double the back-off and return the seconds until the next retry."""
        self._backoff = min(self._backoff * 2 or FIRST_TRIAL, LONGEST_TRIAL)
        return self._backoff
