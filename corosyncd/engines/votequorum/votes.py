"""The vote table and the quorum arithmetic, as pure functions over immutable ``Votes`` values.

Source: votequorum(5), docs/protocol/services.md §4.1 to §4.3, which defines the procedures CALC, RECALC, DECIDE and ATB.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import IntEnum, IntFlag
from typing import NamedTuple

from corosyncd.totem.events import NO_RING, RingId

LARGEST_QUORUM = 255
"""The largest usable quorum. Corosync stores it in eight bits, so a larger value wraps and makes small minorities quorate."""
LARGEST_VOTE_SUM = 2 * LARGEST_QUORUM - 1
"""The largest vote total whose majority does not exceed LARGEST_QUORUM."""
LARGEST_NUMBER = 0xFFFFFFFF
"""Vote totals saturate at this value, because they are sent as u32 and a peer can claim any number of votes."""
UNKNOWN_NODE = -1
"""The value of ``lowest_id`` and ``highest_id`` until the node is first quorate."""


class NodeState(IntEnum):
    """A node's membership state. Nodes that leave the ring stay in the table as DEAD."""

    MEMBER = 1
    DEAD = 2
    LEAVING = 3


class NodeFlag(IntFlag):
    """The bits of a node's flags, as sent on the ring. Unknown bits from newer peers are preserved."""

    QUORATE = 1
    LEAVING = 2
    WAITING = 4
    """The node is waiting for all nodes to be present at the same time (WFASTATUS)."""
    FIRST = 8
    """The node has not yet been in a ring with other nodes."""
    DEVICE_REGISTERED = 16
    DEVICE_ALIVE = 32
    DEVICE_CASTS_VOTE = 64
    DEVICE_MASTER_WINS = 128
    DEVICE_EXTRA_INFO = 256


DEVICE_FLAGS = (
    NodeFlag.DEVICE_REGISTERED
    | NodeFlag.DEVICE_ALIVE
    | NodeFlag.DEVICE_CASTS_VOTE
    | NodeFlag.DEVICE_MASTER_WINS
    | NodeFlag.DEVICE_EXTRA_INFO
)
DEVICE_NODE_ID = 0
"""The node id that represents the quorum device in node lists and in NODEINFO."""


@dataclass(frozen=True, slots=True)
class NodeVotes:
    """A node's entry in the vote table."""

    node_id: int
    votes: int = 0
    expected_votes: int = 0
    flags: int = 0
    state: NodeState = NodeState.DEAD

    def has(self, flags: int) -> bool:
        """Return whether all of these flags are set."""
        mask = int(flags)  # IntFlag's operators run Python code.
        return int(self.flags) & mask == mask


class TieBreaker(IntEnum):
    """The auto_tie_breaker mode, which selects the quorate half of an even split. The values are those of ``atb_type``."""

    NONE = 0
    LOWEST = 1
    HIGHEST = 2
    LIST = 3


@dataclass(frozen=True, slots=True)
class Rules:
    """The votequorum(5) options in effect."""

    two_node: bool = False
    wait_for_all: bool = False
    last_man_standing: bool = False
    tie_breaker: TieBreaker = TieBreaker.NONE
    tie_breaker_nodes: tuple[int, ...] = ()
    allow_downscale: bool = False
    expected_votes_tracking: bool = False
    device_master_wins: bool = False
    """Set by the device's daemon, not by the configuration."""


@dataclass(frozen=True, slots=True)
class Votes:
    """The complete input and result of a quorum calculation."""

    own_id: int
    nodes: Mapping[int, NodeVotes]
    """Every node ever seen, by id. It always includes the local node."""
    rules: Rules = Rules()
    device_votes: int = 0
    quorum: int = 0
    """The votes needed for quorum. It decreases only in a calculation with ``allow_decrease``."""
    members: tuple[int, ...] = ()
    previous_members: tuple[int, ...] = ()
    """The members before the last join or departure."""
    ring_id: RingId = NO_RING
    expected_barrier: int = 0
    """The expected votes set by the configuration or an administrator. allow_downscale never goes below this."""
    tracking_barrier: int = 0
    """The highest expected votes ever seen (expected_votes_tracking)."""
    lowest_id: int = UNKNOWN_NODE
    highest_id: int = UNKNOWN_NODE

    @property
    def us(self) -> NodeVotes:
        """The local node."""
        return self.nodes[self.own_id]

    @property
    def quorate(self) -> bool:
        """Whether the latest decision was quorate."""
        return self.us.has(NodeFlag.QUORATE)

    @property
    def waiting(self) -> bool:
        """Whether wait_for_all is still waiting for all nodes, after startup or a loss of quorum."""
        return self.us.has(NodeFlag.WAITING)

    @property
    def voters(self) -> list[NodeVotes]:
        """The nodes whose votes count."""
        return [node for node in self.nodes.values() if node.state is NodeState.MEMBER]

    def is_voter(self, node_id: int) -> bool:
        """Return whether a node's votes count."""
        return node_id in self.nodes and self.nodes[node_id].state is NodeState.MEMBER

    def with_nodes(self, *changed: NodeVotes) -> Votes:
        """Return a copy with these nodes added or replaced."""
        return replace(self, nodes={**self.nodes, **{node.node_id: node for node in changed}})

    def with_flag(self, flag: NodeFlag, on: bool) -> Votes:
        """Return a copy with one of the local node's flags set or cleared."""
        return self.with_nodes(replace(self.us, flags=self.us.flags | flag if on else self.us.flags & ~flag))

    def with_votes_of(self, node_id: int, votes: int) -> Votes | None:
        """Return a copy with new votes for a node or the quorum device (node 0). Return None for an unknown node."""
        if node_id == DEVICE_NODE_ID:
            return replace(self, device_votes=votes)
        node = self.nodes.get(node_id)
        return None if node is None else self.with_nodes(replace(node, votes=votes))

    def with_expected(self, expected_votes: int) -> Votes:
        """Return a copy in which every member has these expected votes."""
        return self.with_nodes(*(replace(node, expected_votes=expected_votes) for node in self.voters))


class Calculation(NamedTuple):
    """The votes needed for quorum, and the votes present."""

    quorum: int
    total: int


class Recount(NamedTuple):
    """The result of a recalculation."""

    votes: Votes
    total: int
    raised_to: int
    """The new expected votes if the votes present exceeded them, which trackers must be notified of; otherwise 0."""


def calculate(votes: Votes, *, allow_decrease: bool, expected: int = 0) -> Calculation:
    """Compute the quorum and the vote total (CALC). A non-zero ``expected`` replaces the members' highest expected votes."""
    rules = votes.rules
    if rules.allow_downscale and allow_decrease and expected:
        expected = max(votes.expected_barrier, expected)
    voters = votes.voters
    total = sum(node.votes for node in voters)
    count = len(voters)
    if votes.us.has(NodeFlag.DEVICE_CASTS_VOTE):
        total += votes.device_votes
        count += 1
    total = min(total, LARGEST_NUMBER)
    highest = expected or max((node.expected_votes for node in voters), default=0)
    quorum = max((highest + 2) // 2, (total + 2) // 2)
    if not allow_decrease:
        quorum = max(votes.quorum, quorum)
    if rules.two_node and count <= 2:
        quorum = 1
    return Calculation(quorum, total)


def recalculate(votes: Votes, *, allow_decrease: bool = False, by_nodes: bool = False) -> Recount:
    """Update the expected votes, the quorum and the decision (RECALC).

    ``by_nodes`` sets the expected votes to the number of members, for last_man_standing or a leaving node.
    """
    voters = votes.voters
    # This is the maximum possible total, so the device counts whether or not it casts its vote.
    possible = min(sum(node.votes for node in voters) + votes.device_votes, LARGEST_NUMBER)
    count = len(voters) + (1 if votes.device_votes else 0) if by_nodes else 0
    raised_to = possible if possible > votes.us.expected_votes else 0
    if raised_to:
        votes = votes.with_nodes(replace(votes.us, expected_votes=possible))
    if votes.rules.expected_votes_tracking and votes.us.expected_votes > votes.tracking_barrier:
        # Cap it: an excessive value from a peer, once stored, would prevent this node's next start.
        votes = replace(votes, tracking_barrier=min(votes.us.expected_votes, LARGEST_VOTE_SUM))
    quorum, total = calculate(votes, allow_decrease=allow_decrease, expected=count)
    votes = replace(votes, quorum=quorum)
    if count:
        votes = votes.with_expected(count)
    return Recount(decide(votes, total), total, raised_to)


def decide(votes: Votes, total: int) -> Votes:
    """Decide whether ``total`` votes make this partition quorate, and update the flags (DECIDE)."""
    rules = votes.rules
    if rules.wait_for_all and votes.waiting:
        if total != votes.us.expected_votes:
            return votes
        votes = votes.with_flag(NodeFlag.WAITING, False)
    quorate = total >= votes.quorum
    if quorate:
        present = [node.node_id for node in votes.voters]
        votes = replace(votes, lowest_id=min(present), highest_id=max(present)) if present else votes
    elif _wins_tie(votes, total) or _device_wins(votes):
        quorate = True
    votes = votes.with_flag(NodeFlag.QUORATE, quorate)
    return votes.with_flag(NodeFlag.WAITING, not quorate) if rules.wait_for_all else votes


def _wins_tie(votes: Votes, total: int) -> bool:
    """Return whether this partition has exactly half the votes and the tie breaker, and lost fewer than a quorum of nodes."""
    if votes.rules.tie_breaker is TieBreaker.NONE or total != votes.us.expected_votes // 2:
        return False
    return len(votes.previous_members) - len(votes.members) < votes.quorum and tie_breaker_is_here(votes)


def tie_breaker_is_here(votes: Votes) -> bool:
    """Return whether the tie-breaker node is in this partition (ATB).

    With a list, the first listed member wins, unless an earlier node has just left and so may be alive in the other half.
    """
    match votes.rules.tie_breaker:
        case TieBreaker.LOWEST:
            return votes.is_voter(votes.lowest_id)
        case TieBreaker.HIGHEST:
            return votes.is_voter(votes.highest_id)
        case TieBreaker.LIST:
            for node_id in votes.rules.tie_breaker_nodes:
                if node_id in votes.members:
                    return True
                if node_id in votes.previous_members:
                    return False
    return False


def _device_wins(votes: Votes) -> bool:
    """Return whether master_wins is enabled and a member's device casts its vote."""
    wanted = NodeFlag.DEVICE_MASTER_WINS | NodeFlag.DEVICE_CASTS_VOTE
    return votes.rules.device_master_wins and any(node.has(wanted) for node in votes.voters)


def fewest_votes(votes: Votes) -> int:
    """Return the members' votes below which this node's next ring cannot be quorate, whatever the device decides."""
    if votes.rules.device_master_wins:
        return 0
    if votes.rules.tie_breaker is TieBreaker.NONE:
        return max(votes.quorum - votes.device_votes, 0)
    alone, _ = members_changed(votes, (votes.own_id,), votes.ring_id)
    with_tie_breaker = 0 if tie_breaker_is_here(alone) else votes.us.votes + 1
    return min(votes.quorum, max(votes.us.expected_votes // 2, with_tie_breaker))


def members_changed(votes: Votes, new: tuple[int, ...], ring_id: RingId) -> tuple[Votes, bool]:
    """Record a new ring and mark the departed members as dead. Return the new votes and whether any member has departed."""
    gone = [node_id for node_id in votes.members if node_id not in new]
    known = [votes.nodes[node_id] for node_id in gone if node_id in votes.nodes]
    votes = votes.with_nodes(*(replace(node, state=NodeState.DEAD) for node in known))
    # Corosync forgets the departed nodes if the same members form another ring, so the side that lost a tie can then win it too.
    previous = votes.previous_members if set(new) == set(votes.members) else votes.members
    return replace(votes, previous_members=previous, members=new, ring_id=ring_id), bool(gone)
