"""The node list of one simulated node, which may be wrong."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

OWN_ID, OTHER_ID, OWN_SWAPPED, OTHERS_SWAPPED, ADDRESS, MISSING, EXTRA, ORDER = (
    "its own id is wrong",
    "another's id is wrong",
    "its own id and another's are swapped",
    "the ids of two others are swapped",
    "two nodes have one address",
    "a node is missing",
    "a node too many",
    "another order",
)
KINDS: Final = (OWN_ID, OTHER_ID, OWN_SWAPPED, OTHERS_SWAPPED, ADDRESS, MISSING, EXTRA, ORDER)
HARMLESS: Final = frozenset((EXTRA, ORDER))
RELOAD: Final = "reload of a wrong node list"


@dataclass(frozen=True)
class Listing:
    """Maps node ids to hosts. A host's number is the node id that it has in the correct list."""

    hosts: Mapping[int, int]

    def owner(self, host: int) -> int | None:
        """Return the node id listed for a host: 0 if several nodes share the host, or None if it is not listed."""
        return self._owners.get(host)

    @cached_property
    def _owners(self) -> dict[int, int]:
        owners: dict[int, int] = {}
        for node, host in self.hosts.items():
            owners[host] = 0 if host in owners else node
        return owners

    def addresses(self) -> dict[int, str]:
        """Return the IP addresses by node id, for ``Ring.set_nodes``."""
        return {node: f"10.0.0.{host}" for node, host in self.hosts.items()}


@dataclass(frozen=True, slots=True)
class Mistake:
    """An error in one host's node list."""

    host: int
    kind: str
    node_id: int
    """The host's node id according to its own list."""
    listing: Listing

    def __str__(self) -> str:
        return f"node {self.host}: {self.kind}"


def true_listing(hosts: Sequence[int]) -> Listing:
    """Return the correct node list."""
    return Listing({host: host for host in hosts})
