"""Property 26: an excluded live node stops reporting quorum at most a second after a majority has continued without it.

The nodes are asked while the run goes on, including those whose executive is stopped. Only majorities that follow the node's
configuration count, as seen by a process that was in both. Source: docs/reference/failover.md.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Process, Ring

PROPERTY = Property(26, "stale quorum")
GRACE: Final = 1.0
"""Seconds."""
POLL_INTERVAL: Final = 0.25


class StaleQuorum:
    """Follows regular configurations and judges reports of quorum; every node has one vote."""

    def __init__(self) -> None:
        self.violations: list[Violation] = []
        self._members: dict[Process, tuple[int, ...]] = {}
        self._excluded_at: dict[int, float] = {}
        self._nodes = 0
        self._seen: set[Ring] = set()

    def installed(self, process: Process, ring: Ring, members: tuple[int, ...], nodes: int, now: float) -> None:
        """A process has installed a regular configuration, in a cluster of so many ``nodes``."""
        self._nodes = nodes
        before, self._members[process] = self._members.get(process, ()), members
        if 2 * len(members) > nodes and ring not in self._seen:
            self._seen.add(ring)
            self.committed(members)
            for node in set(before).difference(members):
                self._excluded_at.setdefault(node, now)

    def committed(self, members: Collection[int]) -> None:
        """These nodes have all committed to one ring; if they are a majority, none of them is excluded any longer."""
        if 2 * len(members) > self._nodes:
            for node in members:
                self._excluded_at.pop(node, None)

    def overdue(self, now: float) -> list[int]:
        """The nodes that must not report quorum now."""
        return [node for node, since in self._excluded_at.items() if now - since > GRACE]

    def reported(self, node: int, now: float) -> None:
        """An overdue node has reported quorum."""
        expected = f"it should not report quorum: a majority continued without it {now - self._excluded_at.pop(node):.3f} s ago"
        self.violations.append(PROPERTY.broken(node, now, expected))
