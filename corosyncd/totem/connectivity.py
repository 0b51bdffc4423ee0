"""Partial connectivity: which pairs of nodes do not reach each other, and which node is excluded for it, for how long.

``Suspicions`` finds the pairs. On the wire a suspicion is a node id in the failed list of a join, whatever the reason. A
suspicion by timeout has a history: the reporter first sent sets that contain the node, waited, then sent sets without it. If the
suspected node sent those same first sets meanwhile, and this node received them, then the reporter did not receive what this node
received. Other suspicions look different: nobody hears a dead node; a node that leaves an operational ring sent no sets before;
and in an answer to a suspicion the suspected node had other sets by then.

``BrokenPairs`` decides. Totem has no answer to links that are not transitive (A and B talk, B and C talk, A and C do not): the
node in the middle merges the two again and again, and each time they fail each other. Here the node in the middle chooses one:

- Two suspicions by timeout in a row, while this node heard both nodes, make the two a *broken pair*.
- The *excluded node* is the end with more broken pairs; with as many, the one with the higher id. All nodes in the middle hear
  the same joins, so they exclude the same node.
- If an excluded node is added again three times within a quarter of its back-off, the wrong end was excluded: another node cannot
  reach the remaining end either. That end is excluded instead. Nodes in the middle that chose differently add each other's
  excluded nodes again; a node that has changed its choice waits for twice as many returns before it changes it again.
- The node is ignored for ``FIRST_BACKOFF`` seconds, then tried once; each failed trial doubles the time, up to
  ``LONGEST_BACKOFF``. A pair that has been in one configuration is forgotten.
- A node that is heard but never answers, because it ignores this one or cannot hear it, is ignored in the same way.

An exclusion ends early with its cause: when a node that is not ignored asks for the excluded node in a later gather, when the
other end stays away from the ring, and when the silent node answers. No frame changes: to an upstream node it looks as if the
excluded node were not heard. Source: docs/protocol/totem.md §3.4.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from corosyncd.totem.config import TotemConfig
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


FIRST_BACKOFF: Final = 30.0
LONGEST_BACKOFF: Final = 600.0
"""Seconds; also how long a pair is remembered after its last back-off."""
IN_A_ROW: Final = 2
"""Suspicions that make a broken pair; of a pair that was one already, one does."""
SOON: Final = 0.25
"""Of a back-off: an excluded node that came back so soon was not tried, but needed by somebody."""
RETURNS: Final = 3
"""Times in a row that an excluded node comes back so soon, until the other end is left out: a node that is new brings it back
twice."""
MAXIMUM_RECORDS: Final = 256
"""Pairs, and silent nodes, that are remembered; the oldest is forgotten first."""


class NodePair(NamedTuple):
    """The two nodes of a pair, the lower id first."""

    low: int
    high: int

    @classmethod
    def of(cls, one: int, other: int) -> NodePair:
        """In whatever order they are given."""
        return cls(min(one, other), max(one, other))


@dataclass(slots=True)
class PairRecord:
    """What is known of a pair, or of a silent node."""

    seen: int = 0
    """Suspicions in a row."""
    seen_at: float = -inf
    gather: int = -1
    """The gather in which it was seen last."""
    backoff: float = 0.0
    """Seconds of the last back-off; 0 if it was never broken."""
    since: float = -inf
    """When the back-off began."""
    until: float = -inf
    """When the back-off ends."""
    excluded: int = 0
    """The ignored node; 0 if this node is an end of the pair and leaves the decision to others."""
    apart_since: float = inf
    """When the excluded node's other end was missing from a configuration first."""
    returns: int = 0
    """Times in a row that the excluded node came back soon, in vain."""
    max_returns: int = RETURNS
    """Returns after which the other end is left out; twice as many after each change, so that nodes that differ come to agree."""
    needed: int = 0
    """The end that kept coming back; 0: neither."""

    def see(self, gather: int, window: float, now: float) -> bool:
        """Count a suspicion; return whether the pair is broken. Repetitions within a gather or a back-off do not count."""
        if gather == self.gather or now < self.until:
            return False
        self.seen = self.seen + 1 if now - self.seen_at <= window or self.backoff else 1
        self.seen_at, self.gather = now, gather
        return self.seen >= IN_A_ROW or self.backoff > 0.0

    def back_off(self, now: float) -> None:
        """Ignore the excluded node, twice as long as the last time; the other end if this one keeps coming back."""
        self.returns = self.returns + 1 if self.until < self.since + SOON * self.backoff else 0
        if self.returns == self.max_returns:
            self.needed, self.returns, self.max_returns = self.excluded, 0, 2 * self.max_returns
        self.backoff = min(self.backoff * 2 or FIRST_BACKOFF, LONGEST_BACKOFF)
        self.since, self.until = now, now + self.backoff

    def end(self, now: float) -> None:
        """Ignore the excluded node no longer."""
        self.until = min(self.until, now)

    def stale(self, window: float, now: float) -> bool:
        """Whether the record can be dropped."""
        return now - self.seen_at > window if not self.backoff else now - max(self.until, self.seen_at) > LONGEST_BACKOFF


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
    """The broken pairs that one node knows of, and whom it ignores for them."""

    __slots__ = ("_gather", "_node_id", "pairs", "silent")

    def __init__(self, node_id: int) -> None:
        self._node_id = node_id
        self._gather = 0
        self.pairs: dict[NodePair, PairRecord] = {}
        self.silent: dict[int, PairRecord] = {}
        """Nodes that are heard but never answer."""

    def suspected(self, reporter: int, nodes: Iterable[int], window: float, now: float) -> dict[NodePair, PairRecord]:
        """Record suspicions by timeout; return the pairs now broken, or once more. Two within ``window`` seconds are in a row."""
        _prune(self.pairs, window, now)
        fresh = []
        for node in nodes:
            ends = NodePair.of(reporter, node)
            if self.pairs.setdefault(ends, PairRecord()).see(self._gather, window, now):
                fresh.append(ends)
        if fresh:
            self._choose(fresh, now)
        return {ends: self.pairs[ends] for ends in fresh}

    def _choose(self, fresh: list[NodePair], now: float) -> None:
        """Choose the excluded nodes again. Pairs seen once count already, since other nodes see them in another order."""
        count = Counter(end for ends, record in self.pairs.items() if self._node_id not in ends for end in ends)
        for ends in fresh:
            self.pairs[ends].back_off(now)
        for ends, record in self.pairs.items():
            if record.backoff and self._node_id not in ends:
                excluded = max(ends, key=lambda end: (end != record.needed, count[end], end))
                if excluded != record.excluded:
                    record.excluded, record.apart_since = excluded, inf

    def unanswered(self, nodes: Iterable[int], window: float, now: float) -> list[PairRecord]:
        """Consensus timed out on nodes that this one hears: return those that are ignored from now on."""
        _prune(self.silent, window, now)
        found = []
        for node in nodes:
            record = self.silent.setdefault(node, PairRecord(excluded=node))
            if record.see(self._gather, window, now):
                record.back_off(now)
                found.append(record)
        return found

    def release(self, patience: float, now: float) -> list[int]:
        """End the exclusions whose other end has not been in the ring for ``patience`` seconds; return the nodes."""
        free = [record for record in self._records() if record.until > now >= record.apart_since + patience]
        for record in free:
            record.end(now)
        return sorted({record.excluded for record in free if record.excluded})

    def ignored(self, now: float) -> set[int]:
        """The nodes whose frames are dropped, unless they are of this node's own ring."""
        return {record.excluded for record in self._records() if record.until > now and record.excluded}

    def _records(self) -> list[PairRecord]:
        return [*self.pairs.values(), *self.silent.values()]

    def standing(self, now: float) -> list[PairStatus]:
        """The pairs that were found broken and have not been in one configuration since."""
        known = [(ends, record, False) for ends, record in self.pairs.items()]
        known += [(NodePair.of(self._node_id, node), record, True) for node, record in self.silent.items()]
        return [
            PairStatus(ends, record.excluded, silent, int(record.backoff), max(0, int(record.until - now)))
            for ends, record, silent in known
            if record.backoff
        ]

    def named(self, nodes: Collection[int], now: float) -> list[int]:
        """A node that is not ignored asks for ``nodes``: end exclusions of earlier gathers among them, and return those."""
        tried = []
        for record in self._records():
            if record.until > now and record.excluded in nodes and record.gather != self._gather:
                record.end(now)
                tried.append(record.excluded)
        return sorted(set(tried))

    def answered(self, node: int, now: float) -> None:
        """A node's join names this one: it hears this node and does not ignore it."""
        if node in self.silent:
            self.silent[node].end(now)

    def installed(self, members: Collection[int], now: float) -> None:
        """A configuration was installed: its members reach each other."""
        self._gather += 1
        for ends in [ends for ends in self.pairs if ends.low in members and ends.high in members]:
            del self.pairs[ends]
        for ends, record in self.pairs.items():
            other = ends.low if record.excluded == ends.high else ends.high
            record.apart_since = inf if other in members else min(record.apart_since, now)
        for node in [node for node in self.silent if node in members]:
            del self.silent[node]


def _prune(records: dict[NodePair, PairRecord] | dict[int, PairRecord], window: float, now: float) -> None:
    for key in [key for key, record in records.items() if record.stale(window, now)]:
        del records[key]  # type: ignore[arg-type]
    while len(records) >= MAXIMUM_RECORDS:
        del records[next(iter(records))]  # type: ignore[arg-type]
