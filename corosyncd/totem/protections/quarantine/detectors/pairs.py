"""Finds the pairs of nodes that cannot reach each other, and chooses which *end* of each to suspect.

Totem does not handle non-transitive connectivity (A reaches B and B reaches C, but A does not reach C): B merges A and C
repeatedly, and each time they fail each other.

- Two consecutive timeouts between two nodes, while this node heard both, make them a *broken pair*.
- The suspect is the end that the timeouts evicted first from a quorate ring. That node is being fenced, so quarantining the other
  end would cost both. Nothing overrides this rule.
- Otherwise it is the end that quorum does not need, then the end with more broken pairs, then the one with the higher id. All
  intermediate nodes receive the same joins, so they choose the same end.
- If other nodes propose an end chosen in that way three times within a quarter of its back-off, it was the wrong one: some other
  node cannot reach the remaining end either. That end is suspected instead. Intermediate nodes that chose differently propose
  each other's suspects, so each change of choice doubles the number of returns needed for the next.
- A pair is forgotten once both ends are in the same configuration.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from corosyncd.totem.protections.quarantine.decisions import FIRST_TRIAL, MEMORY, Quarantine
from corosyncd.totem.protections.quarantine.states import Record
from corosyncd.totem.protections.view import Cause, NodePair, PairStatus
from corosyncd.totem.wire import MAXIMUM_NODES

IN_A_ROW: Final = 2
"""Number of consecutive timeouts after which a pair counts as broken. One is enough for a pair that was broken before."""
SOON: Final = 0.25
"""Fraction of the back-off within which a suspect's return counts as early.

An early return means that another node proposed the suspect before its trial.
"""
RETURNS: Final = 3
"""Number of consecutive early returns after which the other node of the pair is suspected. A node's startup causes two."""
MAXIMUM_RECORDS: Final = 256
"""Number of pairs remembered; the oldest is dropped first."""


@dataclass(slots=True)
class PairRecord:
    """The history of one pair."""

    seen: int = 0
    """Number of consecutive timeouts."""
    seen_at: float = -inf
    gather: int = -1
    """The gather in which the last timeout was counted."""
    broken: bool = False
    suspect: int = 0
    """The end to quarantine; 0 if this node belongs to the pair and leaves the decision to other nodes."""
    record: Record | None = None
    """The suspect's latest quarantine record.

    It is kept here because the quarantine discards it if that node joins a ring without the other node of the pair.
    """
    soon_until: float = -inf
    """If the suspect is released before this time, another node has proposed it, which counts as an early return."""
    peer_absent_since: float = inf
    """When the other end was first missing from a configuration; infinite while it is a member."""
    returns: int = 0
    """Number of consecutive early returns of the suspect."""
    max_returns: int = RETURNS
    """Number of early returns after which the other node is suspected instead.

    It doubles with each such change, so that all nodes converge on the same choice.
    """
    needed: int = 0
    """The node of the pair that kept returning early and must not be suspected again, or 0."""

    def see(self, gather: int, window: float, now: float) -> bool:
        """Count a timeout, at most once per gather; return whether the pair is broken."""
        if gather == self.gather:
            return False
        self.seen = self.seen + 1 if now - self.seen_at <= window else 1
        self.seen_at, self.gather = now, gather
        self.broken = self.broken or self.seen >= IN_A_ROW
        return self.broken

    def follow(self, record: Record) -> None:
        """Keep the record of the suspect, which has been quarantined."""
        assert record.stay is not None
        self.record, self.soon_until = record, record.stay.began + SOON * record.backoff

    def returned(self, soon: bool) -> None:
        """Record that the pair broke again after a release. After repeated early returns, the other node is suspected instead."""
        self.returns = self.returns + 1 if soon else 0
        if self.returns == self.max_returns:
            self.needed, self.returns, self.max_returns = self.suspect, 0, 2 * self.max_returns


class Verdict(NamedTuple):
    """What follows from a timeout."""

    fresh: dict[NodePair, PairRecord]
    """The pairs that are newly or again broken."""
    active: dict[NodePair, PairRecord]
    """The pairs whose suspect must be out of the ring."""
    cleared: list[int]
    """The nodes that are no longer any pair's suspect."""


class BrokenPairs:
    """One node's record of the pairs of nodes that cannot reach each other."""

    __slots__ = ("_last_ring", "_members", "_node_id", "_quarantine", "pairs")

    def __init__(self, node_id: int, quarantine: Quarantine) -> None:
        self._node_id = node_id
        self._quarantine = quarantine
        self._members: Collection[int] = ()
        self._last_ring: dict[int, int] = {}
        """For each node, the number of the last quorate ring that included it."""
        self.pairs: dict[NodePair, PairRecord] = {}

    def timed_out(self, reporter: int, nodes: Iterable[int], window: float, now: float) -> Verdict:
        """Record that ``reporter`` has not heard these nodes. Two timeouts within ``window`` seconds are consecutive."""
        self._prune(window, now)
        fresh = {}
        for node in nodes:
            ends = NodePair.of(reporter, node)
            pair = self.pairs.setdefault(ends, PairRecord())
            known = self._quarantine.has(pair.suspect) if pair.suspect else pair.broken and now < pair.seen_at + FIRST_TRIAL
            if not known and pair.see(self._quarantine.rings, window, now):
                fresh[ends] = pair
        return self._choose(fresh) if fresh else Verdict({}, {}, [])

    def _choose(self, fresh: dict[NodePair, PairRecord]) -> Verdict:
        """Choose the suspect of each broken pair.

        Pairs that have had only one timeout also influence the choice, since other nodes may see the pairs in a different order.
        """
        quarantine = self._quarantine
        self._record_members()
        for pair in fresh.values():
            if pair.record is not None:
                pair.returned(pair.record.released_at < pair.soon_until)
        others = {ends: pair for ends, pair in self.pairs.items() if self._node_id not in ends}
        count = Counter(end for ends in others for end in ends)
        active = {ends: pair for ends, pair in others.items() if ends in fresh or quarantine.has(pair.suspect)}
        before = {pair.suspect for pair in active.values()}
        for ends, pair in others.items():
            if pair.broken:
                indispensable = quarantine.majority.indispensable(ends)
                preferred = max(ends, key=lambda end: (end != pair.needed, end not in indispensable, count[end], end))
                suspect = self._evicted_first(ends) or preferred
                if suspect != pair.suspect:
                    pair.suspect, pair.peer_absent_since = suspect, inf
        return Verdict(fresh, active, sorted(before.difference(pair.suspect for pair in active.values())))

    def _record_members(self) -> None:
        """Record the installed ring if it has quorum. A round that was cut short here may have ended on another member."""
        majority = self._quarantine.majority
        if majority.quorate and majority.within_reach_of(self._members):
            self._last_ring.update(dict.fromkeys(self._members, self._quarantine.rings))
            while len(self._last_ring) > MAXIMUM_NODES:
                del self._last_ring[min(self._last_ring, key=self._last_ring.__getitem__)]

    def _evicted_first(self, ends: NodePair) -> int:
        """Return the end that has been missing for longer from the quorate rings, or 0 if neither has."""
        low, high = (self._last_ring.get(end, 0) for end in ends)
        return 0 if low == high else ends.low if low < high else ends.high

    def abandoned(self, timeout: float, now: float) -> list[int]:
        """Return the suspects whose other ends have all been absent from the ring for ``timeout`` seconds."""
        return self._only_in({ends for ends, pair in self.pairs.items() if now >= pair.peer_absent_since + timeout})

    def abandoned_by(self, gone: Collection[int]) -> list[int]:
        """Return the suspects whose other ends are all in ``gone``."""
        return self._only_in({ends for ends, pair in self.pairs.items() if ends.other(pair.suspect) in gone})

    def _only_in(self, obsolete: set[NodePair]) -> list[int]:
        nodes = {self.pairs[ends].suspect for ends in obsolete}
        nodes.difference_update(pair.suspect for ends, pair in self.pairs.items() if ends not in obsolete)
        return [node for node in sorted(nodes) if self._quarantine.has(node, Cause.UNREACHABLE)]

    def forget(self) -> None:
        """Forget every pair."""
        self.pairs.clear()

    def statuses(self, now: float) -> list[PairStatus]:
        """Return the status of each broken pair, and of each node that transmits but never responds."""
        known = [(ends, pair.suspect, False) for ends, pair in self.pairs.items() if pair.broken]
        records = self._quarantine.records
        silent = [node for node, record in records.items() if record.cause is Cause.SILENT and record.backoff]
        known += [(NodePair.of(self._node_id, node), node, True) for node in silent]
        left = {status.node: int(status.left) for status in self._quarantine.statuses(now)}
        return [
            PairStatus(ends, node, is_silent, int(records[node].backoff if node in records else FIRST_TRIAL), left.get(node, 0))
            for ends, node, is_silent in known
        ]

    def installed(self, members: Collection[int], now: float) -> None:
        """Forget each pair whose two nodes are both members of the newly installed configuration."""
        self._record_members()
        self._members = members
        for ends in [ends for ends in self.pairs if ends.low in members and ends.high in members]:
            del self.pairs[ends]
        for ends, pair in self.pairs.items():
            pair.peer_absent_since = inf if ends.other(pair.suspect) in members else min(pair.peer_absent_since, now)

    def _prune(self, window: float, now: float) -> None:
        for ends, pair in list(self.pairs.items()):
            record = pair.record
            last = pair.seen_at if record is None else now if record.stay else max(pair.seen_at, record.released_at)
            if now - last > (MEMORY if pair.broken else window):
                del self.pairs[ends]
        while len(self.pairs) >= MAXIMUM_RECORDS:
            del self.pairs[next(iter(self.pairs))]
