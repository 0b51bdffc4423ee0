"""The votes, as the quorum service last reported them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple


class Majority(NamedTuple):
    """Each node's votes, and how many a ring needs."""

    votes: Mapping[int, int]
    needed: int = 0
    """More than half of the expected votes; 0 while this node is not quorate."""
    fewest: int = 0
    """The votes below which a ring cannot have quorum, even with a quorum device or a tie-breaker."""
    quorate: bool = False

    def within_reach_of(self, nodes: Collection[int]) -> bool:
        """Return whether a ring of these nodes could have quorum. A node that has never been a member counts as one vote."""
        return sum(self.votes.get(node, 1) for node in nodes) >= self.fewest

    def formed_by(self, nodes: Collection[int]) -> bool:
        """Return whether these nodes have a strict majority, without a tie-breaker or a quorum device."""
        own = sum(self.votes.get(node, 0) for node in nodes)
        return 0 < self.needed <= own and 2 * own > sum(self.votes.values())

    def indispensable(self, nodes: Collection[int]) -> list[int]:
        """Return those of ``nodes`` without which the others cannot be quorate.

        Without quorum, the votes of all of them must be known. Otherwise whichever this node has met would seem to be needed.
        """
        least = self.needed or (self.fewest if all(node in self.votes for node in nodes) else 0)
        return [node for node in nodes if sum(self.votes.values()) - self.votes.get(node, 0) < least]
