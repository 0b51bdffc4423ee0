"""The node list of one simulated node, which may be wrong."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property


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
