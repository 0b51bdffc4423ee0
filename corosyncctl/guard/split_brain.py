"""Searches for two disjoint sets of nodes that could both be quorate while nodes have different configurations.

votequorum's own code evaluates each candidate. A partition is quorate if any member considers it so, comparing the votes that the
others claim with its own expected votes. Quorum is monotonic in the votes, so one candidate per vote sum is enough.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from corosyncctl.cluster.prediction import Keys, weights
from corosyncd.engines.votequorum.configuration import Settings
from corosyncd.engines.votequorum.votes import UNKNOWN_NODE, NodeFlag, NodeState, NodeVotes, Rules, TieBreaker, Votes, recalculate
from corosyncd.icmap.values import text_of

Claims = tuple[tuple[int, int], ...]
"""Node ids with their votes."""


@dataclass(frozen=True)
class Electorate:
    """The settings of one configuration that determine quorum."""

    nodes: Claims
    expected_votes: int
    rules: Rules
    device_votes: int
    ffsplit: bool
    """Whether the device votes only for a partition with at least half of the nodes. With lms it may choose any."""

    @classmethod
    def of(cls, keys: Keys, settings: Settings) -> Electorate:
        """Build the electorate from ``keys`` and the ``settings`` that votequorum has read from them."""
        model, algorithm = (text_of(keys.get(f"quorum.device.{name}")) for name in ("model", "net.algorithm"))
        nodes, ffsplit = tuple(sorted(weights(keys).items())), model == "net" and algorithm in ("", "ffsplit")
        return cls(nodes, settings.expected_votes, settings.rules, settings.device_votes, ffsplit)

    @cached_property
    def votes(self) -> dict[int, int]:
        """The votes of each node, by id."""
        return dict(self.nodes)

    @cached_property
    def tie_breaker(self) -> int | None:
        """The node whose half wins a tie."""
        listed = (node for node in self.rules.tie_breaker_nodes if node in self.votes)
        return {
            TieBreaker.LOWEST: min(self.votes, default=None),
            TieBreaker.HIGHEST: max(self.votes, default=None),
            TieBreaker.LIST: next(listed, None),
        }.get(self.rules.tie_breaker)

    def without_two_node(self) -> Electorate:
        """Return a copy with two_node turned off."""
        return replace(self, rules=replace(self.rules, two_node=False))

    def claims(self, nodes: Iterable[int]) -> Claims:
        """Return the id and votes of each of ``nodes`` that is in the nodelist."""
        return tuple((node, self.votes[node]) for node in nodes if node in self.votes)

    def can_gain_quorum(self) -> bool:
        """Return whether a cluster without quorum gains it once all nodes and the device are present."""
        return self.is_quorate(self.nodes, device=True, waiting=True)

    def is_quorate(self, members: Claims, *, device: bool, waiting: bool = False) -> bool:
        """Return whether these nodes have quorum when they split from the rest, with or without the ``device``'s vote.

        With ``waiting``, the nodes have never had quorum, so wait_for_all applies and the tie breaker's lowest and highest node
        ids are unknown.
        """
        if not members:
            return False
        if self.ffsplit and 2 * sum(max(claim, 1) for _, claim in members) < len(self.nodes):
            device = False
        flags = NodeFlag.DEVICE_CASTS_VOTE if device and self.device_votes else 0
        flags |= NodeFlag.WAITING if waiting else 0
        votes = Votes(
            own_id=members[0][0],
            nodes={node: NodeVotes(node, claim, self.expected_votes, flags, NodeState.MEMBER) for node, claim in members},
            rules=self.rules,
            device_votes=self.device_votes,
            members=tuple(node for node, _ in members),
            previous_members=tuple(self.votes),
            lowest_id=UNKNOWN_NODE if waiting else min(self.votes, default=0),
            highest_id=UNKNOWN_NODE if waiting else max(self.votes, default=0),
        )
        return recalculate(votes, allow_decrease=True).votes.quorate


Holdings = Mapping[int, Collection[Electorate]]
"""The configurations with which each node may be running."""


def find_split(first: Electorate, second: Electorate, holdings: Holdings, *, device: bool) -> tuple[list[int], list[int]] | None:
    """Return two disjoint sets that are quorate under ``first`` and ``second`` respectively, or None.

    With ``device``, the quorum device may vote for either set.
    """
    electorates = (first, second)
    # Each key is the first set's votes, and two flags per set: whether it contains a node with its configuration, and whether it
    # contains its tie breaker. The value is the split with the most votes in the second set.
    best: dict[tuple[int, int], tuple[int, Claims, Claims]] = {(0, 0): (0, (), ())}
    for node, held in holdings.items():
        choices = {
            (side, each.votes[node], ((each == electorate) | (node == electorate.tie_breaker) << 1) << 2 * side)
            for side, electorate in enumerate(electorates)
            for each in held
            if node in electorate.votes and node in each.votes
        }
        for (total, marks), (other, left, right) in list(best.items()):
            for side, votes, mark in sorted(choices):
                claim = (node, votes)
                key = (total if side else total + votes, marks | mark)
                value = (other + votes, left, (*right, claim)) if side else (other, (*left, claim), right)
                if key not in best or value[0] >= best[key][0]:
                    best[key] = value
    both_configured = 0b0101
    device_goes_to = (0, 1) if device and (first.device_votes or second.device_votes) else (None,)
    for (_, marks), (_, left, right) in best.items():
        for chosen in device_goes_to if marks & both_configured == both_configured else ():
            if first.is_quorate(left, device=chosen == 0) and second.is_quorate(right, device=chosen == 1):
                return [node for node, _ in left], [node for node, _ in right]
    return None


def splits_by_itself(electorate: Electorate) -> bool:
    """Return whether two partitions can be quorate although all nodes have this configuration."""
    return find_split(electorate, electorate, dict.fromkeys(electorate.votes, (electorate,)), device=True) is not None
