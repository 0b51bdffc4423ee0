"""Partial connectivity: finds pairs of nodes that cannot reach each other, and chooses the node to exclude.

``Suspicions`` finds the pairs. On the wire, a suspicion is a node id in the failed list of a join, with no reason given. A
suspicion caused by a timeout follows a pattern: the reporter proposes a membership that includes the node, waits, then
proposes one without it. If this node received the same first proposal from the suspect meanwhile, the link from the suspect to
the reporter must be at fault. Other suspicions look different: a dead node is not heard at all, a node that leaves an
operational ring has sent no proposal, and a node that is suspected in retaliation has already changed its proposal.

``BrokenPairs`` chooses which *end* (node) of a pair to quarantine. Totem does not handle non-transitive connectivity (A reaches B
and B reaches C, but A does not reach C): B merges A and C repeatedly, and each time they fail each other.

- Two consecutive suspicions by timeout, while this node heard both nodes, make them a *broken pair*.
- The *excluded node* is the end that the timeouts evicted first from a quorate ring. That node is being fenced, so excluding
  the other end would cost both. Nothing overrides this rule.
- Otherwise it is the end that quorum does not need, then the end with more broken pairs, then the one with the higher id. All
  intermediate nodes receive the same joins, so they exclude the same node.
- If other nodes propose a node chosen in that way three times within a quarter of its back-off, the wrong end was excluded: some
  other node cannot reach the remaining end either. That end is excluded instead. Intermediate nodes that chose differently
  propose each other's excluded nodes, so each change of choice doubles the number of returns needed for the next.
- A pair is forgotten once both ends are in the same configuration.

Source: docs/protocol/totem.md §3.4.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.guards.health_wire import Cause
from corosyncd.totem.guards.quarantine import FIRST_HOLD, MEMORY, Quarantine, Record, Release
from corosyncd.totem.wire import MAXIMUM_NODES, MembJoin, sets_of

FULL_WAIT: Final = 0.9
"""Fraction of the consensus timeout for which a suspect's joins count as evidence. Older joins may be from an earlier wait."""


@dataclass(slots=True)
class _Proposal:
    """The proc and failed sets of a node's latest joins, with their ring sequence number."""

    proc: frozenset[int]
    failed: frozenset[int]
    ring_seq: int
    since: float
    """When these sets were first received."""
    waits_since: float
    """When the sets were first received with this ring sequence number. A failed attempt to form a ring restarts the wait."""
    last: float

    def same(self, other: _Proposal) -> bool:
        """Return whether ``other`` has the same proc and failed sets."""
        return self.proc == other.proc and self.failed == other.failed


class Suspicions:
    """The joins heard since the last installed configuration."""

    __slots__ = ("_answered", "_node_id", "_proposals", "_seen")

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._proposals: dict[int, _Proposal] = {}
        self._seen: set[int] = set()
        self._answered: set[int] = set()

    def forget(self) -> None:
        """Discard the recorded joins when the gather is over."""
        self._proposals.clear()
        self._seen.clear()
        self._answered.clear()

    def heard(self, node: int) -> None:
        """Record that a join or a foreign frame was received from ``node``."""
        if len(self._seen) < MAXIMUM_NODES:
            self._seen.add(node)

    def observe(self, join: MembJoin, config: TotemConfig, now: float) -> list[int]:
        """Record a join; return the nodes that it newly suspects by timeout although this node heard them.

        Only the first report about a node counts, since members repeat each other's suspicions. A sender that also lists this
        node as failed is not receiving at all, so its reports are ignored.
        """
        sender = join.system_from
        if (
            not join.nodeid
            or sender == self._node_id
            or (sender not in self._proposals and len(self._proposals) >= MAXIMUM_NODES)
        ):
            return []
        self.heard(sender)
        sets = sets_of(join)
        proc, failed = sets.proc, sets.failed
        if self._node_id in proc and self._node_id not in failed:
            self._answered.add(sender)
        before = self._proposals.get(sender)
        if before is not None and (before.proc is proc or before.proc == proc) and before.failed == failed:
            before.last = now
            if before.ring_seq != join.ring_seq:
                before.ring_seq, before.waits_since = join.ring_seq, now
            return []
        heard: list[int] = []
        if before is not None and self._node_id not in failed:
            suspected = (failed & before.proc) - before.failed - {sender}
            heard = [node for node in suspected if self._heard_meanwhile(node, before, config, now)]
        self._proposals[sender] = _Proposal(proc, failed, join.ring_seq, now, now, now)
        return sorted(node for node in heard if self._nobody_suspected(node, now - config.join / 2))

    def _heard_meanwhile(self, node: int, before: _Proposal, config: TotemConfig, now: float) -> bool:
        """Return whether ``node`` sent the same sets as the reporter while the reporter waited for it.

        Normally that takes two joins. One is enough if all nodes sent those sets, because a node that has seen consensus waits
        for the commit token and does not repeat its join. The network may lose that one join, but not the commit token too, which
        is retransmitted; the reporter received neither.
        """
        proposal = self._proposals.get(node)
        if proposal is None or not proposal.same(before):
            return False
        since = max(proposal.since, before.waits_since)
        if not self._all_proposed(before):
            since += config.join / 2
        return proposal.last >= max(since, now - FULL_WAIT * config.consensus)

    def _all_proposed(self, sets: _Proposal) -> bool:
        others = sets.proc - sets.failed - {self._node_id}
        return all((proposal := self._proposals.get(node)) is not None and proposal.same(sets) for node in others)

    def _nobody_suspected(self, node: int, until: float) -> bool:
        return all(node not in proposal.failed or proposal.since >= until for proposal in self._proposals.values())

    def never_heard(self, silent: Collection[int]) -> list[int]:
        """Return the nodes in ``silent`` from which nothing was received."""
        return sorted(node for node in silent if node not in self._seen)

    def unanswered(self, silent: Collection[int]) -> list[int]:
        """Return the nodes in ``silent`` that were heard, but whose joins never proposed this node."""
        return sorted(node for node in silent if node in self._seen and node not in self._answered)


IN_A_ROW: Final = 2
"""Number of consecutive suspicions after which a pair counts as broken. One is enough for a pair that was broken before."""
SOON: Final = 0.25
"""Fraction of the back-off within which an excluded node's return counts as early.

An early return means that another node proposed the excluded node before its hold expired.
"""
RETURNS: Final = 3
"""Number of consecutive early returns after which the other node of the pair is excluded. A node's startup causes two."""
MAXIMUM_RECORDS: Final = 256
"""Number of pairs remembered; the oldest is dropped first."""


class NodePair(NamedTuple):
    """The two nodes of a pair, the lower id first."""

    low: int
    high: int

    @classmethod
    def of(cls, one: int, other: int) -> NodePair:
        """Return the pair of two nodes given in either order."""
        return cls(min(one, other), max(one, other))

    def other(self, end: int) -> int:
        """Return the other node of the pair."""
        return self.low if end == self.high else self.high


@dataclass(slots=True)
class PairRecord:
    """The history of one pair."""

    seen: int = 0
    """Number of consecutive suspicions."""
    seen_at: float = -inf
    gather: int = -1
    """The gather in which the last suspicion was counted."""
    broken: bool = False
    excluded: int = 0
    """The node of the pair that is quarantined; 0 if this node belongs to the pair and leaves the decision to other nodes."""
    hold: Record | None = None
    """The excluded node's latest quarantine record.

    It is kept here because the quarantine discards it if that node joins a ring without the other node of the pair.
    """
    soon_until: float = -inf
    """If the excluded node is released before this time, another node has proposed it, which counts as an early return."""
    peer_absent_since: float = inf
    """When the node that is not excluded was first missing from a configuration; infinite while it is a member."""
    returns: int = 0
    """Number of consecutive early returns of the excluded node."""
    max_returns: int = RETURNS
    """Number of early returns after which the other node is excluded instead.

    It doubles with each such change, so that all nodes converge on the same choice.
    """
    needed: int = 0
    """The node of the pair that kept returning early and must not be excluded again, or 0."""

    def see(self, gather: int, window: float, now: float) -> bool:
        """Count a suspicion, at most once per gather; return whether the pair is broken."""
        if gather == self.gather:
            return False
        self.seen = self.seen + 1 if now - self.seen_at <= window else 1
        self.seen_at, self.gather = now, gather
        self.broken = self.broken or self.seen >= IN_A_ROW
        return self.broken

    def returned(self, soon: bool) -> None:
        """Record that the pair broke again after a release. After repeated early returns, the other node is excluded instead."""
        self.returns = self.returns + 1 if soon else 0
        if self.returns == self.max_returns:
            self.needed, self.returns, self.max_returns = self.excluded, 0, 2 * self.max_returns


class PairStatus(NamedTuple):
    """The status of a broken pair, or of a silent node and this node, for display."""

    ends: NodePair
    excluded: int
    """The node excluded because of this pair; 0 if this node belongs to the pair and leaves the decision to other nodes."""
    silent: bool
    """Whether the only evidence is that the excluded node transmits but does not respond."""
    backoff: int
    """Length of the last back-off in seconds."""
    left: int
    """Seconds until the excluded node is released."""


class BrokenPairs:
    """One node's record of the pairs of nodes that cannot reach each other."""

    __slots__ = ("_gather", "_last_ring", "_members", "_node_id", "_quarantine", "pairs")

    def __init__(self, node_id: int, quarantine: Quarantine) -> None:
        self._node_id = node_id
        self._quarantine = quarantine
        self._gather = 0
        self._members: Collection[int] = ()
        self._last_ring: dict[int, int] = {}
        """For each node, the number of the last quorate ring that included it."""
        self.pairs: dict[NodePair, PairRecord] = {}

    def suspected(self, reporter: int, nodes: Iterable[int], window: float, now: float) -> dict[NodePair, PairRecord]:
        """Record suspicions by timeout; return the pairs that are newly or again broken.

        Two suspicions within ``window`` seconds count as consecutive.
        """
        self._prune(window, now)
        fresh = {}
        for node in nodes:
            ends = NodePair.of(reporter, node)
            pair = self.pairs.setdefault(ends, PairRecord())
            known = self._quarantine.holds(pair.excluded) if pair.excluded else pair.broken and now < pair.seen_at + FIRST_HOLD
            if not known and pair.see(self._gather, window, now):
                fresh[ends] = pair
        if fresh:
            self._choose(fresh, now)
        return fresh

    def _choose(self, fresh: dict[NodePair, PairRecord], now: float) -> None:
        """Choose the node to exclude from each broken pair.

        Pairs that were suspected only once also influence the choice, since other nodes may see the pairs in a different order.
        """
        quarantine = self._quarantine
        self._record_members()
        for pair in fresh.values():
            if pair.hold is not None:
                pair.returned(pair.hold.released_at < pair.soon_until)
        others = {ends: pair for ends, pair in self.pairs.items() if self._node_id not in ends}
        count = Counter(end for ends in others for end in ends)
        active = {ends: pair for ends, pair in others.items() if ends in fresh or quarantine.holds(pair.excluded)}
        before = {pair.excluded for pair in active.values()}
        for ends, pair in others.items():
            if pair.broken:
                preferred = max(ends, key=lambda end: (end != pair.needed, quarantine.majority.spares(end), count[end], end))
                excluded = self._evicted_first(ends) or preferred
                if excluded != pair.excluded:
                    pair.excluded, pair.peer_absent_since = excluded, inf
        for node in before.difference(pair.excluded for pair in active.values()):
            quarantine.release(node, Release.TRIAL, now)
        for ends, pair in active.items():
            pair.hold = quarantine.unreachable(pair.excluded, ends.other(pair.excluded), now)
            pair.soon_until = pair.hold.held_at + SOON * pair.hold.backoff

    def _record_members(self) -> None:
        """Record the installed ring if it has quorum. A round that was cut short here may have ended on another member."""
        majority = self._quarantine.majority
        if majority.quorate and majority.within_reach_of(self._members):
            self._last_ring.update(dict.fromkeys(self._members, self._gather))
            while len(self._last_ring) > MAXIMUM_NODES:
                del self._last_ring[min(self._last_ring, key=self._last_ring.__getitem__)]

    def _evicted_first(self, ends: NodePair) -> int:
        """Return the end that has been missing for longer from the quorate rings, or 0 if neither has."""
        low, high = (self._last_ring.get(end, 0) for end in ends)
        return 0 if low == high else ends.low if low < high else ends.high

    def release(self, timeout: float, now: float) -> None:
        """Release each excluded node whose unreachable peers have all been absent from the ring for ``timeout`` seconds."""
        self._release({ends for ends, pair in self.pairs.items() if now >= pair.peer_absent_since + timeout}, now)

    def release_without(self, gone: Collection[int], now: float) -> None:
        """Release each excluded node whose unreachable peers are all in ``gone``."""
        self._release({ends for ends, pair in self.pairs.items() if ends.other(pair.excluded) in gone}, now)

    def _release(self, obsolete: set[NodePair], now: float) -> None:
        nodes = {self.pairs[ends].excluded for ends in obsolete}
        nodes.difference_update(pair.excluded for ends, pair in self.pairs.items() if ends not in obsolete)
        records = self._quarantine.records
        for node in sorted(nodes & self._quarantine.held()):
            if records[node].cause is Cause.UNREACHABLE:
                self._quarantine.release(node, Release.PEER_GONE, now)

    def forget(self) -> None:
        """Forget every pair."""
        self.pairs.clear()

    def statuses(self, now: float) -> list[PairStatus]:
        """Return the status of each broken pair, and of each node that is excluded because it transmits but never responds."""
        known = [(ends, pair.excluded, False) for ends, pair in self.pairs.items() if pair.broken]
        records = self._quarantine.records
        silent = [node for node, record in records.items() if record.cause is Cause.SILENT and record.backoff]
        known += [(NodePair.of(self._node_id, node), node, True) for node in silent]
        left = {status.node: int(status.left) for status in self._quarantine.statuses(now)}
        return [
            PairStatus(ends, node, is_silent, int(records[node].backoff if node in records else FIRST_HOLD), left.get(node, 0))
            for ends, node, is_silent in known
        ]

    def installed(self, members: Collection[int], now: float) -> None:
        """Forget each pair whose two nodes are both members of the newly installed configuration."""
        self._record_members()
        self._gather += 1
        self._members = members
        for ends in [ends for ends in self.pairs if ends.low in members and ends.high in members]:
            del self.pairs[ends]
        for ends, pair in self.pairs.items():
            pair.peer_absent_since = inf if ends.other(pair.excluded) in members else min(pair.peer_absent_since, now)

    def _prune(self, window: float, now: float) -> None:
        for ends, pair in list(self.pairs.items()):
            hold = pair.hold
            last = pair.seen_at if hold is None else now if hold.held else max(pair.seen_at, hold.released_at)
            if now - last > (MEMORY if pair.broken else window):
                del self.pairs[ends]
        while len(self.pairs) >= MAXIMUM_RECORDS:
            del self.pairs[next(iter(self.pairs))]
