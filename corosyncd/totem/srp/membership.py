"""The membership algorithm's sets: which nodes form the next ring, and whether they have reached consensus.

Sending and timers are in ``gather`` and ``commit``. Source: Amir et al. 1995, section 6.1; docs/protocol/totem.md §3.4, §3.5.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum

from corosyncd.totem.events import RingId
from corosyncd.totem.sequence import precedes
from corosyncd.totem.wire import MAXIMUM_NODES, MAXIMUM_RING_SEQUENCE, CommitEntry, CommitToken, MembJoin, is_exit_notice, sets_of

RING_SEQUENCE_STEP = 4
"""The increment from the highest known ring sequence number to that of a new ring."""
LONGEST_LEAP = 1 << 32
"""The largest plausible increase of the ring sequence number: one new ring per second for 34 years.

The limit keeps a forged number from exhausting the field. See ``Membership.observe_ring_seq``.
"""
_EMPTY_ENTRY = CommitEntry(0, 0, 0, 0, 0)


class Verdict(Enum):
    """The outcome of processing a join."""

    NOTHING = "nothing"
    CHANGED = "changed"
    """This node's sets have grown, so consensus must be reached again."""
    CREATE_RING = "create ring"
    """Consensus is reached, and this node must create the commit token, as it is the representative or cannot receive frames."""


@dataclass(slots=True, eq=False)
class Membership:
    """The sets of a membership round. ``proc`` keeps the order in which nodes were learned, as upstream's joins do."""

    node_id: int
    ring_sequence_max: int
    members: tuple[int, ...] = ()
    """The members of the last installed configuration."""
    proc: dict[int, None] = field(default_factory=dict)
    failed: dict[int, None] = field(default_factory=dict)
    consensus: set[int] = field(default_factory=set)
    failed_to_receive: bool = False
    left_on_purpose: set[int] = field(default_factory=set)
    _implausible_since: dict[int, float] = field(default_factory=dict)
    """Nodes whose joins carry an implausible ring sequence number, with the time of the first such join."""

    def restart(self) -> None:
        """Start a gather round, with only this node in the consensus set."""
        self.proc[self.node_id] = None
        self.consensus = {self.node_id}

    def add(self, node: int) -> bool:
        """Add a node to ``proc``; return False if it is already present or the set is full."""
        if node in self.proc or len(self.proc.keys() | self.failed.keys()) >= MAXIMUM_NODES:
            return False
        self.proc[node] = None
        return True

    def add_failed(self, nodes: Iterable[int]) -> bool:
        """Add those ``nodes`` that are in ``proc`` to the failed set; return whether it changed."""
        fresh = [node for node in nodes if node in self.proc and node not in self.failed]
        self.failed.update(dict.fromkeys(fresh))
        return bool(fresh)

    def fail_to_receive(self) -> None:
        """Put this node into its own failed set, because it cannot receive frames."""
        self.failed_to_receive = True
        self.failed[self.node_id] = None

    def adopt_sequence(self, ring_sequence: int) -> None:
        """Make future rings exceed this sequence number."""
        self.ring_sequence_max = max(self.ring_sequence_max, ring_sequence)

    def is_plausible(self, ring_sequence: int) -> bool:
        """Return whether a ring sequence number is plausible, given the highest known."""
        return ring_sequence <= self.ring_sequence_max + LONGEST_LEAP

    def observe_ring_seq(self, node: int, ring_sequence: int, timeout: float, now: float) -> bool:
        """Record the ring sequence number of a join, which future rings must exceed; return False if it is implausible.

        An implausible number is accepted once all of the node's joins have carried one for ``timeout`` seconds of a gather: no
        ring can form with a lower number, and a node that has lost its state directory must be able to learn the number. A forged
        number does not persist that long, because the impersonated node replies to this node's join with its real number.
        """
        if not self.is_plausible(ring_sequence) and now - self._implausible_since.setdefault(node, now) < timeout:
            return False
        self._implausible_since.pop(node, None)
        self.adopt_sequence(ring_sequence)
        return True

    def forget_implausible(self) -> None:
        """Reset the timeouts of ``observe_ring_seq`` when a gather starts; only joins received during this gather count."""
        self._implausible_since.clear()

    def candidates(self) -> tuple[int, ...]:
        """Return the proposed members in ascending order; the first is the representative."""
        return tuple(sorted(self.proc.keys() - self.failed.keys()))

    def agreed(self) -> bool:
        """Return whether every candidate has sent the same sets as this node."""
        enough = len(self.consensus) + len(self.failed) >= len(self.proc)  # Spares a waiting gather the set operations.
        return enough and self.proc.keys() - self.consensus <= self.failed.keys()

    def silent(self) -> tuple[int, ...]:
        """Return the candidates that have not sent the same sets as this node."""
        return tuple(node for node in self.candidates() if node not in self.consensus)

    def merge_restarted_join(self, join: MembJoin) -> None:
        """Clear the suspicions that a member of the forming ring has dropped when it restarted the gather.

        Both nodes had the same failed set at consensus, so the sender's sets are newer. Otherwise the members would suspect
        the node that caused the gather, and be suspected by it, indefinitely. A node that the join omits altogether was
        forgotten when the sender installed the ring, so it is neither suspected nor waited for.
        """
        for node in self.failed.keys() - set(join.failed):
            del self.failed[node]
            if node not in join.proc:
                self.proc.pop(node, None)

    def asks_for_more(self, join: MembJoin) -> bool:
        """Return whether the sender is waiting for a node that is not in the ring being committed.

        The sender has not seen the commit token, so its join has an old ring sequence number, and with its current sets it
        will never accept that token. Upstream drops the join as stale and waits for the token timeout: 12 s when 16 nodes
        start together.
        """
        return not (self.proc.keys() | self.failed.keys()).issuperset(node for node in join.proc if node not in join.failed)

    def process_join(self, join: MembJoin) -> Verdict:
        """Count a join towards consensus, merge its sets, or ignore it (§3.4)."""
        sender = join.system_from
        proc, failed = self.proc.keys(), self.failed.keys()
        if not join.nodeid and join.failed and join.failed[-1] in proc and not is_exit_notice(join):
            self.left_on_purpose.add(join.failed[-1])
        sets = sets_of(join)
        its_proc, its_failed = sets.proc, sets.failed
        if proc == its_proc and failed == its_failed:
            if join.nodeid:
                self.consensus.add(sender)
            return self._conclude()
        if proc >= its_proc and failed >= its_failed:
            return Verdict.NOTHING
        if sender == self.node_id and sender in join.failed:
            return Verdict.NOTHING  # Only a forged join carries this node's id as the sender and also lists it as failed.
        # Limit the union of the sets: peers reject longer lists, and the failed set is only cleared by a new ring.
        if sender in self.failed or len((proc | failed | {sender}).union(join.proc, join.failed)) > MAXIMUM_NODES:
            return Verdict.NOTHING
        before = len(self.proc), len(self.failed)
        self.proc.update(dict.fromkeys(join.proc))
        if self.node_id in join.failed:
            self.failed[sender] = None
        elif sender in self.members:
            # Failed sets count only from members of this node's last ring.
            self.failed.update(dict.fromkeys(join.failed))
        # Both sets only grow. Upstream re-enters GATHER even if neither did. Nodes that ignore each other's differing
        # suspicions then exchange joins at network speed and never time out.
        return Verdict.CHANGED if (len(self.proc), len(self.failed)) != before else Verdict.NOTHING

    def _conclude(self) -> Verdict:
        if not self.agreed():
            return Verdict.NOTHING
        creates = self.failed_to_receive or self.candidates()[0] == self.node_id
        return Verdict.CREATE_RING if creates else Verdict.NOTHING

    def reset_to_self(self) -> None:
        """Reduce the sets to this node, so that it forms a singleton ring."""
        self.failed_to_receive = False
        self.proc = {self.node_id: None}
        self.failed = {}

    def expire_consensus(self) -> bool:
        """Handle the consensus timeout: return True if only the commit token is missing, else fail the silent nodes."""
        if self.agreed():
            self.consensus = {self.node_id}
            return True
        self.failed.update(dict.fromkeys(self.silent()))
        return False

    def accepts(self, token: CommitToken, ring_id: RingId) -> bool:
        """Return whether a commit token is for the proposed ring and has not been filled in by this node."""
        return (
            token.addresses == self.candidates()
            and token.ring_representative == token.addresses[0]
            and ring_id.sequence < token.ring_sequence
            and token.memb_index < len(token.addresses)
            and token.addresses[token.memb_index] == self.node_id
        )

    def create_commit_token(self) -> CommitToken:
        """Return an empty commit token for the proposed ring."""
        nodes = self.candidates()
        sequence = min(self.ring_sequence_max + RING_SEQUENCE_STEP, MAXIMUM_RING_SEQUENCE)
        return CommitToken(0, self.node_id, 0, 0, self.node_id, sequence, 0, 0, nodes, (_EMPTY_ENTRY,) * len(nodes))

    def install(self, members: Iterable[int]) -> None:
        """Reset the sets for a newly installed configuration."""
        self.members = tuple(members)
        self.proc = dict.fromkeys(self.members)
        self.failed = {}
        self.consensus = set()
        self.failed_to_receive = False
        self.left_on_purpose = set()


def from_later_rings(token: CommitToken, node_id: int, sequence: int) -> frozenset[int]:
    """Return the other members that come from a later ring than ``sequence``, and have not merely been restarted since then."""
    restarted = (sequence + 1, sequence + 1 + RING_SEQUENCE_STEP)
    rings = {node: entry.ring_sequence for node, entry in zip(token.addresses, token.entries, strict=True)}
    return frozenset(node for node, ring in rings.items() if node != node_id and ring > sequence and ring not in restarted)


def fill_entry(token: CommitToken, mine: CommitEntry) -> CommitToken:
    """Put this node's entry into the commit token (§3.5 step 2).

    Among the entries of the same old ring, those without the highest aru have their received flag cleared, since those nodes lack
    frames that another node has.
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
