"""The node list of one simulated node, which may differ from the true one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property


@dataclass(frozen=True)
class Listing:
    """A node list: node ids to hosts, which are known by the node ids that they ought to have."""

    hosts: Mapping[int, int]

    def owner(self, host: int) -> int | None:
        """The node at a host's address; 0 where several share it, None where the list lacks it."""
        return self._owners.get(host)

    @cached_property
    def _owners(self) -> dict[int, int]:
        owners: dict[int, int] = {}
        for node, host in self.hosts.items():
            owners[host] = 0 if host in owners else node
        return owners

    def addresses(self) -> dict[int, str]:
        """As the ring takes it."""
        return {node: f"10.0.0.{host}" for node, host in self.hosts.items()}


@dataclass(frozen=True, slots=True)
class Mistake:
    """What one node has in its file."""

    host: int
    kind: str
    node_id: int
    """The node's id by that file."""
    listing: Listing

    def __str__(self) -> str:
        return f"node {self.host}: {self.kind}"
