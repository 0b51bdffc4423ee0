"""The known members of all groups, in the order that every node uses: by node id, then by pid.

Source: docs/protocol/services.md §3.2. There is one entry per (node, pid, group), as a process may be in several groups.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from operator import itemgetter

from corosyncd.engines.engine import Client

Place = tuple[int, int]
"""Node id and pid."""


class Group:
    """One group that has members."""

    __slots__ = ("members", "name", "nodes", "receivers")

    def __init__(self, name: bytes) -> None:
        """Create an empty group, to which the caller adds the first member."""
        self.name = name
        self.members: list[Place] = []
        self.nodes: dict[int, int] = {}
        """The number of members on each node. Messages from other nodes are not delivered to this group."""
        self.receivers: list[Client] = []
        """Local clients that get the group's messages and changes, newest first."""


class ProcessList:
    """All known processes and their groups."""

    def __init__(self) -> None:
        self.groups: dict[bytes, Group] = {}
        self._known: dict[tuple[int, int, bytes], None] = {}
        """(node, pid, name) in the order in which they became known."""

    def __iter__(self) -> Iterator[tuple[int, int, bytes]]:
        """Iterate over a snapshot of (node, pid, name), sorted by node and pid, and then by insertion order."""
        return iter(sorted(self._known, key=itemgetter(0, 1)))

    def __contains__(self, process: tuple[int, int, bytes]) -> bool:
        return process in self._known

    def add(self, node_id: int, pid: int, name: bytes) -> bool:
        """Add a process. Return False if it is already known."""
        if (node_id, pid, name) in self._known:
            return False
        self._known[node_id, pid, name] = None
        place = (node_id, pid)
        group = self.groups.get(name)
        if group is None:
            group = self.groups[name] = Group(name)
        group.members.insert(bisect_left(group.members, place), place)
        group.nodes[node_id] = group.nodes.get(node_id, 0) + 1
        return True

    def remove(self, node_id: int, pid: int, name: bytes) -> None:
        """Remove a process, and its group if that is now empty. Raises KeyError if the process is unknown."""
        del self._known[node_id, pid, name]
        group = self.groups[name]
        del group.members[bisect_left(group.members, (node_id, pid))]
        group.nodes[node_id] -= 1
        if not group.nodes[node_id]:
            del group.nodes[node_id]
        if not group.members:
            del self.groups[name]

    def members(self, name: bytes) -> list[Place]:
        """Return the group's processes in list order, or an empty list for an unknown group."""
        group = self.groups.get(name)
        return list(group.members) if group is not None else []

    def of_node(self, node_id: int) -> list[tuple[int, bytes]]:
        """Return (pid, name) for each process of a node, in list order."""
        return [(pid, name) for node, pid, name in self if node == node_id]
