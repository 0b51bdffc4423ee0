"""Gather and commit: which nodes form the next ring, and whether all of them agree.

Source: Amir et al. 1995, section 5 (membership); docs/protocol/totem.md §3.4, §3.5. Sets and verdicts only: the ring sends, and
keeps the timers.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, IntEnum

from corosyncd.totem.events import RingId
from corosyncd.totem.sequence import precedes
from corosyncd.totem.wire import MAXIMUM_NODES, MAXIMUM_RING_SEQUENCE, CommitEntry, CommitToken, MembJoin

RING_SEQUENCE_STEP = 4
"""How far a new ring's sequence number lies above the highest that anybody has heard of."""
LONGEST_LEAP = 1 << 32
"""A ring number that lies further above the highest known is doubted: a ring a second for 34 years makes no such difference, and
a forged number must not use up the field. See ``Membership.observe_ring_seq``."""
_EMPTY_ENTRY = CommitEntry(0, 0, 0, 0, 0)


class GatherReason(IntEnum):
    """Why a node gathers; the numbers are those of upstream's logs."""

    CONSENSUS_TIMEOUT = 0
    TOKEN_LOST_OPERATIONAL = 2
    CONSENSUS_TIMEOUT_EXPIRED = 3
    TOKEN_LOST_COMMIT = 4
    TOKEN_LOST_RECOVERY = 5
    FAILED_TO_RECEIVE = 6
    FOREIGN_MCAST_OPERATIONAL = 7
    FOREIGN_MCAST_GATHER = 8
    MERGE_OPERATIONAL = 9
    MERGE_GATHER = 10
    JOIN_CHANGED_SETS = 11
    JOIN_OPERATIONAL = 12
    JOIN_COMMIT = 13
    JOIN_RECOVERY = 14
    INTERFACE_CHANGE = 15
    STANDSTILL = 17
    """Not in upstream: see ``operational``."""
    FORGED_FRAME = 18
    """Not in upstream: see ``operational``."""
    QUARANTINE = 19
    """Not in upstream: see ``health``."""


class Verdict(Enum):
    """What a join means for the round."""

    NOTHING = "nothing"
    CHANGED = "changed"
    """This node's sets have grown: every node must send its sets again."""
    CREATE_RING = "create ring"
    """All agree and this node is the representative, or does not receive and forms a ring of one: create the commit token."""


@dataclass(slots=True, eq=False)
class Membership:
    """The sets of a membership round. ``proc`` keeps the order in which nodes were learned, as upstream's joins do."""

    node_id: int
    ring_sequence_max: int
    members: tuple[int, ...] = ()
    """Of the last installed configuration."""
    proc: dict[int, None] = field(default_factory=dict)
    failed: dict[int, None] = field(default_factory=dict)
    consensus: set[int] = field(default_factory=set)
    failed_to_receive: bool = False
    left_on_purpose: set[int] = field(default_factory=set)
    exited: set[int] = field(default_factory=set)
    """Members whose exit notice has arrived."""
    _doubted: dict[int, float] = field(default_factory=dict)
    """Nodes whose joins have a number that is too high to be believed, and since when."""

    def restart(self) -> None:
        """Begin a round of joins: only this node has agreed."""
        self.proc[self.node_id] = None
        self.consensus = {self.node_id}

    def add(self, node: int) -> bool:
        """Add a node to ``proc``; False if it is there, or if there are too many."""
        if node in self.proc or len(self.proc.keys() | self.failed.keys()) >= MAXIMUM_NODES:
            return False
        self.proc[node] = None
        return True

    def add_failed(self, nodes: Iterable[int]) -> bool:
        """Add those of these nodes that are in ``proc`` to the failed set; return whether it changed."""
        fresh = [node for node in nodes if node in self.proc and node not in self.failed]
        self.failed.update(dict.fromkeys(fresh))
        return bool(fresh)

    def within_reach(self, ring_sequence: int) -> bool:
        """Whether rings can have come so far since the highest number known."""
        return ring_sequence <= self.ring_sequence_max + LONGEST_LEAP

    def observe_ring_seq(self, node: int, ring_sequence: int, patience: float, now: float) -> bool:
        """A join of ``node`` has this number: rings of the future must be numbered above it. False if it is doubted.

        A number out of reach is believed when all joins of the node had one for ``patience`` seconds of a gather: no ring forms
        below it, and a node that lost its state directory must learn it. One that was forged does not last so long: the node in
        whose name it came answers this node's join with its own.
        """
        if not self.within_reach(ring_sequence) and now - self._doubted.setdefault(node, now) < patience:
            return False
        self._doubted.pop(node, None)
        self.ring_sequence_max = max(self.ring_sequence_max, ring_sequence)
        return True

    def forget_doubts(self) -> None:
        """Forget doubted numbers when a gather begins: earlier joins were no answers to it."""
        self._doubted.clear()

    def candidates(self) -> tuple[int, ...]:
        """The members of the ring that this node's sets propose, ascending; the first is its representative."""
        return tuple(sorted(self.proc.keys() - self.failed.keys()))

    def agreed(self) -> bool:
        """Whether every candidate has sent the same sets as this node."""
        return self.proc.keys() - self.consensus <= self.failed.keys()

    def silent(self) -> tuple[int, ...]:
        """The candidates that have not sent the same sets as this node."""
        return tuple(node for node in self.candidates() if node not in self.consensus)

    def merge_restarted_join(self, join: MembJoin) -> None:
        """A member of the forming ring has begun another round: nodes that it no longer suspects have shown themselves to it.

        Both nodes had the same failed set when the ring was agreed on, so the sender's sets are newer. Without this the members
        that had installed the ring and those that had not would suspect the node that made them gather, and be suspected by it,
        without end. A node that it does not name at all was forgotten when it installed the ring: neither suspect it nor wait for
        it.
        """
        for node in self.failed.keys() - set(join.failed):
            del self.failed[node]
            if node not in join.proc:
                self.proc.pop(node, None)

    def asks_for_more(self, join: MembJoin) -> bool:
        """Whether the sender waits for a node that is not in the ring that is being committed.

        It has not had the commit token, so its join has an old ring number; and with its present sets it will never take the
        token. Upstream holds the join to be late and waits for the token timeout: 12 s, where 16 nodes are switched on together.
        """
        return not (self.proc.keys() | self.failed.keys()).issuperset(node for node in join.proc if node not in join.failed)

    def process_join(self, join: MembJoin) -> Verdict:
        """Process a join (§3.4): agree with it, learn from it, or neither."""
        sender = join.system_from
        proc, failed = self.proc.keys(), self.failed.keys()
        if not join.nodeid and join.failed and join.failed[-1] in proc and sender not in self.exited:
            self.left_on_purpose.add(join.failed[-1])
        its_proc, its_failed = set(join.proc), set(join.failed)
        if proc == its_proc and failed == its_failed:
            if join.nodeid:
                self.consensus.add(sender)
            return self._conclude()
        if proc >= its_proc and failed >= its_failed:
            return Verdict.NOTHING
        if sender == self.node_id and sender in join.failed:
            return Verdict.NOTHING  # forged: no node reports itself as failed
        # Bounded together: a join with a longer list is taken by nobody, and failed empties only with a ring.
        if sender in self.failed or len((proc | failed | {sender}).union(join.proc, join.failed)) > MAXIMUM_NODES:
            return Verdict.NOTHING
        before = len(self.proc), len(self.failed)
        self.proc.update(dict.fromkeys(join.proc))
        if self.node_id in join.failed:
            self.failed[sender] = None
        elif sender in self.members:
            # Failed sets count only from members of this node's last ring.
            self.failed.update(dict.fromkeys(join.failed))
        # Both sets only grow. Upstream gathers anew even when they did not; but then nodes that suspect different nodes, and do
        # not count each other's suspicions, answer join with join as fast as the network carries them, and never time out.
        return Verdict.CHANGED if (len(self.proc), len(self.failed)) != before else Verdict.NOTHING

    def _conclude(self) -> Verdict:
        if not self.agreed():
            return Verdict.NOTHING
        creates = self.failed_to_receive or self.candidates()[0] == self.node_id
        return Verdict.CREATE_RING if creates else Verdict.NOTHING

    def reset_to_self(self) -> None:
        """Form a ring of one: this node does not receive what others send."""
        self.failed_to_receive = False
        self.proc = {self.node_id: None}
        self.failed = {}

    def expire_consensus(self) -> bool:
        """The consensus timer: True if all had agreed, and only the commit token did not come; else the silent ones failed."""
        if self.agreed():
            self.consensus = {self.node_id}
            return True
        self.failed.update(dict.fromkeys(self.silent()))
        return False

    def accepts(self, token: CommitToken, ring_id: RingId) -> bool:
        """Whether a commit token is for the proposed ring and has not been filled in by this node."""
        return (
            token.addresses == self.candidates()
            and token.ring_representative == token.addresses[0]
            and ring_id.sequence < token.ring_sequence
            and token.memb_index < len(token.addresses)
            and token.addresses[token.memb_index] == self.node_id
        )

    def create_commit_token(self) -> CommitToken:
        """The commit token of a new ring, with nobody's entry filled."""
        nodes = self.candidates()
        sequence = min(self.ring_sequence_max + RING_SEQUENCE_STEP, MAXIMUM_RING_SEQUENCE)
        return CommitToken(0, self.node_id, 0, 0, self.node_id, sequence, 0, 0, nodes, (_EMPTY_ENTRY,) * len(nodes))

    def install(self, members: Iterable[int]) -> None:
        """A configuration was installed: the round is over."""
        self.members = tuple(members)
        self.proc = dict.fromkeys(self.members)
        self.failed = {}
        self.consensus = set()
        self.failed_to_receive = False
        self.left_on_purpose = set()
        self.exited = set()


def fill_entry(token: CommitToken, mine: CommitEntry) -> CommitToken:
    """Put this node's entry into the commit token (§3.5 step 2).

    Entries of the same old ring whose aru is not the highest lack frames that another node has: their received flag is cleared.
    """
    index = token.memb_index
    entries = [*token.entries[:index], mine]
    same = [position for position, entry in enumerate(entries) if entry[:2] == mine[:2]]
    highest = mine.aru
    for position in same:
        if precedes(highest, entries[position].aru):
            highest = entries[position].aru
    for position in same:
        if precedes(entries[position].aru, highest):
            entries[position] = entries[position]._replace(received_flg=0)
    return token._replace(memb_index=index + 1, entries=(*entries, *token.entries[index + 1 :]))
