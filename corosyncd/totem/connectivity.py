"""Partial connectivity: which pairs of nodes do not reach each other, and which node is excluded for it.

``Suspicions`` finds the pairs. On the wire a suspicion is a node id in the failed list of a join, whatever the reason. A
suspicion by timeout has a history: the reporter first sent sets that contain the node, waited, then sent sets without it. If the
suspected node sent those same first sets meanwhile, and this node received them, then the reporter did not receive what this node
received. Other suspicions look different: nobody hears a dead node; a node that leaves an operational ring sent no sets before;
and in an answer to a suspicion the suspected node had other sets by then.

``BrokenPairs`` chooses the end to quarantine. Totem has no answer to links that are not transitive (A and B talk, B and C talk,
A and C do not): the node in the middle merges the two again and again, and each time they fail each other.

- Two suspicions by timeout in a row, while this node heard both nodes, make the two a *broken pair*.
- The *excluded node* is the end that quorum can spare, then the one with more broken pairs, then the one with the higher id. All
  nodes in the middle hear the same joins, so they exclude the same node.
- If others propose an excluded node three times within a quarter of its back-off, the wrong end was excluded: another node cannot
  reach the remaining end either. That end is excluded instead. Nodes in the middle that chose differently propose each other's
  excluded nodes; a node that has changed its choice waits for twice as many returns before it changes it again.
- A pair that has been in one configuration is forgotten.

Source: docs/protocol/totem.md §3.4.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from corosyncd.totem.config import TotemConfig
from corosyncd.totem.health_wire import Cause
from corosyncd.totem.quarantine import FIRST_HOLD, MEMORY, Quarantine, Record, Release
from corosyncd.totem.wire import MAXIMUM_NODES, MembJoin

FULL_WAIT: Final = 0.9
"""Fraction of the consensus timeout: older joins of the suspected node may belong to an earlier wait."""


@dataclass(slots=True)
class _Told:
    """The sets of a node's latest joins, and the ring sequence they came with."""

    proc: frozenset[int]
    failed: frozenset[int]
    ring_seq: int
    since: float
    """When these sets were heard first."""
    waits_since: float
    """When they were heard first with this ring sequence: a ring that failed to form begins the wait anew."""
    last: float

    def same(self, other: _Told) -> bool:
        """Whether these are the same sets."""
        return self.proc == other.proc and self.failed == other.failed


class Suspicions:
    """The joins heard since the last installed configuration."""

    __slots__ = ("_answered", "_node_id", "_seen", "_told")

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._told: dict[int, _Told] = {}
        self._seen: set[int] = set()
        self._answered: set[int] = set()

    def forget(self) -> None:
        """A configuration was installed: the gather is over."""
        self._told.clear()
        self._seen.clear()
        self._answered.clear()

    def heard(self, node: int) -> None:
        """A frame of another ring came from this node."""
        if len(self._seen) < MAXIMUM_NODES:
            self._seen.add(node)

    def observe(self, join: MembJoin, config: TotemConfig, now: float) -> list[int]:
        """Record a join; return the nodes that it newly suspects by timeout although this node heard them.

        Only the first report of a node counts: later ones may merely repeat it, as members do. A node that also reports this one
        as failed has heard nobody, so its reports prove nothing.
        """
        sender = join.system_from
        if not join.nodeid or sender == self._node_id or (sender not in self._told and len(self._told) >= MAXIMUM_NODES):
            return []
        self.heard(sender)
        proc, failed = frozenset(join.proc), frozenset(join.failed)
        if self._node_id in proc and self._node_id not in failed:
            self._answered.add(sender)
        before = self._told.get(sender)
        if before is not None and before.proc == proc and before.failed == failed:
            before.last = now
            if before.ring_seq != join.ring_seq:
                before.ring_seq, before.waits_since = join.ring_seq, now
            return []
        heard: list[int] = []
        if before is not None and self._node_id not in failed:
            suspected = (failed & before.proc) - before.failed - {sender}
            heard = [node for node in suspected if self._heard_meanwhile(node, before, config, now)]
        self._told[sender] = _Told(proc, failed, join.ring_seq, now, now, now)
        return sorted(node for node in heard if self._nobody_suspected(node, now - config.join / 2))

    def _heard_meanwhile(self, node: int, before: _Told, config: TotemConfig, now: float) -> bool:
        """Whether ``node`` sent the reporter's sets while the reporter waited: twice, or once if all nodes sent them.

        A node that sees that all agree waits for the commit token and does not repeat its join. The network may lose that one
        join, but not also the token, which is retransmitted: the reporter received neither.
        """
        told = self._told.get(node)
        if told is None or not told.same(before):
            return False
        since = max(told.since, before.waits_since)
        if not self._all_told(before):
            since += config.join / 2
        return told.last >= max(since, now - FULL_WAIT * config.consensus)

    def _all_told(self, sets: _Told) -> bool:
        others = sets.proc - sets.failed - {self._node_id}
        return all((told := self._told.get(node)) is not None and told.same(sets) for node in others)

    def _nobody_suspected(self, node: int, until: float) -> bool:
        return all(node not in told.failed or told.since >= until for told in self._told.values())

    def never_heard(self, silent: Collection[int]) -> list[int]:
        """Those of the silent nodes that this node never heard."""
        return sorted(node for node in silent if node not in self._seen)

    def unanswered(self, silent: Collection[int]) -> list[int]:
        """Those of the silent nodes that this node heard, but whose joins never named it."""
        return sorted(node for node in silent if node in self._seen and node not in self._answered)


IN_A_ROW: Final = 2
"""Suspicions that make a broken pair; of a pair that was one already, one does."""
SOON: Final = 0.25
"""Of a back-off: an excluded node that came back so soon was not tried, but needed by somebody."""
RETURNS: Final = 3
"""Times in a row that an excluded node comes back so soon, until the other end is left out: a node that is new brings it back
twice."""
MAXIMUM_RECORDS: Final = 256
"""Pairs that are remembered; the oldest is forgotten first."""


class NodePair(NamedTuple):
    """The two nodes of a pair, the lower id first."""

    low: int
    high: int

    @classmethod
    def of(cls, one: int, other: int) -> NodePair:
        """In whatever order they are given."""
        return cls(min(one, other), max(one, other))

    def other(self, end: int) -> int:
        """The end that is not ``end``."""
        return self.low if end == self.high else self.high


@dataclass(slots=True)
class PairRecord:
    """What is known of a pair."""

    seen: int = 0
    """Suspicions in a row."""
    seen_at: float = -inf
    gather: int = -1
    """The gather in which it was seen last."""
    broken: bool = False
    excluded: int = 0
    """The quarantined end; 0 if this node is an end of the pair and leaves the decision to others."""
    hold: Record | None = None
    """The last hold for this pair; the quarantine drops it if the node joins a ring without the other end."""
    soon_until: float = -inf
    """If that hold ends before this time, somebody needed the node."""
    apart_since: float = inf
    """When the excluded node's other end was missing from a configuration first."""
    returns: int = 0
    """Times in a row that the excluded node came back soon, in vain."""
    max_returns: int = RETURNS
    """Returns after which the other end is left out; twice as many after each change, so that nodes that differ come to agree."""
    needed: int = 0
    """The end that kept coming back; 0: neither."""

    def see(self, gather: int, window: float, now: float) -> bool:
        """Count a suspicion, once for each gather; return whether the pair is broken."""
        if gather == self.gather:
            return False
        self.seen = self.seen + 1 if now - self.seen_at <= window else 1
        self.seen_at, self.gather = now, gather
        self.broken = self.broken or self.seen >= IN_A_ROW
        return self.broken

    def returned(self, soon: bool) -> None:
        """The excluded node came back in vain; prefer the other end if that keeps happening ``soon``."""
        self.returns = self.returns + 1 if soon else 0
        if self.returns == self.max_returns:
            self.needed, self.returns, self.max_returns = self.excluded, 0, 2 * self.max_returns


class PairStatus(NamedTuple):
    """A broken pair, or a silent node and this one, as an operator wants to see it."""

    ends: NodePair
    excluded: int
    """The node excluded for it; 0 if this node is an end and others decide."""
    silent: bool
    """Whether the excluded node is heard but does not answer, and nothing else is known of the two."""
    backoff: int
    """Seconds of the last back-off."""
    left: int
    """Seconds that it still lasts."""


class BrokenPairs:
    """The broken pairs that one node knows of."""

    __slots__ = ("_gather", "_node_id", "_quarantine", "pairs")

    def __init__(self, node_id: int, quarantine: Quarantine) -> None:
        self._node_id = node_id
        self._quarantine = quarantine
        self._gather = 0
        self.pairs: dict[NodePair, PairRecord] = {}

    def suspected(self, reporter: int, nodes: Iterable[int], window: float, now: float) -> dict[NodePair, PairRecord]:
        """Record suspicions by timeout; return the pairs now broken, or once more. Two within ``window`` seconds are in a row."""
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
        """Choose the excluded nodes again. Pairs seen once count already, since other nodes see them in another order."""
        quarantine = self._quarantine
        for pair in fresh.values():
            if pair.hold is not None:
                pair.returned(pair.hold.released_at < pair.soon_until)
        others = {ends: pair for ends, pair in self.pairs.items() if self._node_id not in ends}
        count = Counter(end for ends in others for end in ends)
        active = {ends: pair for ends, pair in others.items() if ends in fresh or quarantine.holds(pair.excluded)}
        before = {pair.excluded for pair in active.values()}
        for ends, pair in others.items():
            if pair.broken:
                excluded = max(ends, key=lambda end: (end != pair.needed, quarantine.majority.spares(end), count[end], end))
                if excluded != pair.excluded:
                    pair.excluded, pair.apart_since = excluded, inf
        for node in before.difference(pair.excluded for pair in active.values()):
            quarantine.release(node, Release.TRIAL, now)
        for ends, pair in active.items():
            pair.hold = quarantine.unreachable(pair.excluded, ends.other(pair.excluded), now)
            pair.soon_until = pair.hold.held_at + SOON * pair.hold.backoff

    def release(self, patience: float, now: float) -> None:
        """Release the excluded nodes whose other ends have not been in the ring for ``patience`` seconds."""
        self._release({ends for ends, pair in self.pairs.items() if now >= pair.apart_since + patience}, now)

    def release_without(self, gone: Collection[int], now: float) -> list[int]:
        """Release and return the excluded nodes whose other ends are ``gone``."""
        return self._release({ends for ends, pair in self.pairs.items() if ends.other(pair.excluded) in gone}, now)

    def _release(self, obsolete: set[NodePair], now: float) -> list[int]:
        nodes = {self.pairs[ends].excluded for ends in obsolete}
        nodes.difference_update(pair.excluded for ends, pair in self.pairs.items() if ends not in obsolete)
        records = self._quarantine.records
        free = [node for node in sorted(nodes & self._quarantine.held()) if records[node].cause is Cause.UNREACHABLE]
        free = [node for node in free if records[node].settled]
        for node in free:
            self._quarantine.release(node, Release.PEER_GONE, now)
        return free

    def standing(self, now: float) -> list[PairStatus]:
        """The pairs that were found broken and have not been in one configuration since, and the silent nodes."""
        known = [(ends, pair.excluded, False) for ends, pair in self.pairs.items() if pair.broken]
        records = self._quarantine.records
        silent = [node for node, record in records.items() if record.cause is Cause.SILENT and record.backoff]
        known += [(NodePair.of(self._node_id, node), node, True) for node in silent]
        left = {status.node: int(status.left) for status in self._quarantine.standing(now)}
        return [
            PairStatus(ends, node, is_silent, int(records[node].backoff if node in records else FIRST_HOLD), left.get(node, 0))
            for ends, node, is_silent in known
        ]

    def installed(self, members: Collection[int], now: float) -> None:
        """A configuration was installed: its members reach each other."""
        self._gather += 1
        for ends in [ends for ends in self.pairs if ends.low in members and ends.high in members]:
            del self.pairs[ends]
        for ends, pair in self.pairs.items():
            pair.apart_since = inf if ends.other(pair.excluded) in members else min(pair.apart_since, now)

    def _prune(self, window: float, now: float) -> None:
        for ends, pair in list(self.pairs.items()):
            hold = pair.hold
            last = pair.seen_at if hold is None else now if hold.held else max(pair.seen_at, hold.released_at)
            if now - last > (MEMORY if pair.broken else window):
                del self.pairs[ends]
        while len(self.pairs) >= MAXIMUM_RECORDS:
            del self.pairs[next(iter(self.pairs))]
