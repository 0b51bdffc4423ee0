"""Determines which memberships may or must be quorate under votequorum(5), independently of the votequorum engine."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import chain, repeat

from corosyncsim.plan.options import Options
from corosyncsim.record.mechanisms import Mechanism


class Electorate:
    """The votes and quorum options of a run."""

    def __init__(self, node_ids: Sequence[int], options: Options) -> None:
        self.options = options
        self.votes = dict(zip(node_ids, chain(options.votes, repeat(1)), strict=False))
        self.device_votes = {"": 0, "ffsplit": 1, "lms": len(node_ids) - 1}[options.device]
        self.total = sum(self.votes.values()) + self.device_votes

    def _held(self, members: Collection[int]) -> int:
        return sum(self.votes.get(node_id, 0) for node_id in members)

    def has_majority(self, members: Collection[int]) -> bool:
        """Return whether these nodes hold a majority of the votes without the device."""
        return 2 * self._held(members) > self.total

    @property
    def _fixed_tie_breaker(self) -> bool:
        """Whether one fixed node breaks ties. ``lowest`` and ``highest`` depend on each node's last quorate membership."""
        return self.options.tie_breaker.isdecimal() and self.total % 2 == 0

    def _may_win_tie(self, members: Collection[int]) -> bool:
        named = self.options.tie_breaker
        return bool(named) and self._held(members) == self.total // 2 and (not named.isdecimal() or int(named) in members)

    def may_be_quorate(self, members: Collection[int]) -> bool:
        """Return whether these nodes can be quorate after some sequence of events."""
        options, held = self.options, self._held(members)
        if options.last_man_standing:
            return held >= (1 if options.tie_breaker else 2)
        expected = options.expected_votes or self.total
        return options.two_node or 2 * (held + self.device_votes) > expected or self._may_win_tie(members)

    def must_be_quorate(self, members: Collection[int]) -> bool:
        """Return whether these nodes are quorate regardless of earlier events."""
        options = self.options
        if options.wait_for_all or options.two_node or options.allow_downscale:
            return False
        return self.has_majority(members) or (self._fixed_tie_breaker and self._may_win_tie(members))

    @property
    def permits_two_quorums(self) -> bool:
        """Whether disjoint memberships can stay quorate by design, as they can in Corosync.

        With ``two_node``, each node keeps quorum after a partition. With ``lms``, qnetd votes for a larger partition without
        telling the one that had the vote. A tie breaker that moves lets the sides disagree on who is lowest or highest, or on
        what is half. Where expected votes shrink, one side lowers them, and the other nodes form a majority of their own or adopt
        the lower number from a node that comes straight from that side.
        """
        options = self.options
        moving_tie_breaker = bool(options.tie_breaker) and not self._fixed_tie_breaker
        shrinks = bool(options.last_man_standing or options.expected_votes)
        return options.two_node or options.device == "lms" or moving_tie_breaker or shrinks

    def deciding_option(self, members: Collection[int], *, quorate: bool, most_seen: int) -> Mechanism | None:
        """Return the option that explains why a decision differs from a simple majority of nodes, or None.

        ``most_seen`` is the size of the largest membership that the node has seen.
        """
        options = self.options
        if quorate == (2 * len(members) > len(self.votes)):
            return None
        if not quorate:
            return Mechanism.WAIT_FOR_ALL if options.wait_for_all and self.has_majority(members) else None
        reasons = {
            Mechanism.WEIGHTS: self.has_majority(members),
            Mechanism.TWO_NODE: options.two_node,
            Mechanism.TIE_BREAKER: self._may_win_tie(members),
            Mechanism.LAST_MAN_STANDING: options.last_man_standing,
            Mechanism.DOWNSCALE: options.allow_downscale and 2 * len(members) <= most_seen,
            Mechanism.FFSPLIT: options.device == "ffsplit",
            Mechanism.LMS: options.device == "lms",
        }
        return next((option for option, applies in reasons.items() if applies), None)
