"""Property 31: the rules of docs/internals/quarantine.md, checked on samples of a run with the ``fast`` timers."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.record.history import History, InjectedFault
from corosyncsim.record.standings import Standings

PROPERTY = Property(31, "quarantine")
SURVIVED: Final = 3.5
"""Seconds of an outage or a pause that these timers tolerate."""
SETTLING: Final = 15.0
"""Seconds after a fault begins or ends in which rings may still be re-forming."""
AGREEING: Final = 2.0
"""Seconds for which the members of one ring may disagree about a hold."""
INTERRUPTING: Final = (faults.ISOLATE, faults.PAUSE, faults.CRASH, faults.HOST_DOWN)
DEGRADING: Final = (faults.BLACK_HOLE, faults.LOSS, faults.HALF_HEARD)
LOSING_LEAVES: Final = (faults.LOSS, faults.HALF_HEARD, faults.ISOLATE)

Breach = tuple[int, str]
"""The node at which a rule is broken, and how."""


def check(history: History) -> Iterator[Violation]:
    """Report the first breach of each rule, by the rule's name."""
    standings = history.standings
    if standings is None:
        return
    for name in RULES:
        rules = _Rules(standings, history.faults)
        for sample in standings.samples:
            rules.sample = sample
            if breach := getattr(rules, name)():
                yield PROPERTY.broken(breach[0], sample.time, f"{name}: {breach[1]}")
                break
    if standings.still_apart:
        yield PROPERTY.broken(0, standings.samples[-1].time, f"repaired_nodes_return: {'; '.join(standings.still_apart)}")


RULES: Final = (
    "only_repeated_harm_is_held",
    "only_the_timeouts_evict",
    "holds_cost_no_quorum",
    "members_agree",
    "readmission_needs_evidence",
)


class _Rules:
    """Each rule returns its breach in the current ``sample``, if any."""

    def __init__(self, standings: Standings, injected: list[InjectedFault]) -> None:
        self.sample = standings.samples[0]
        self._standings = standings
        self._faults = injected
        self._agreed_at = dict.fromkeys(standings.votes, self.sample.time)
        self._held_since: dict[int, float] = {}

    def only_repeated_harm_is_held(self) -> Breach | None:
        """One interruption, clean stops that are heard, and switch reboots cause no hold-down, and by default nothing does."""
        for member in self._quorate():
            for node, hold in self.sample.nodes[member].holds.items():
                harm = sum(2 if each.kind in DEGRADING else each.kind in INTERRUPTING for each in self._faults_of(node))
                harm += max(self._missed_stops(each, node) for each in (self._standings.votes if hold.adopted else [member]))
                if hold.hold_down > (self._standings.hold_down if harm >= 2 else 0.0):
                    return member, f"it holds node {node} down for {hold.hold_down:g} s"
        return None

    def only_the_timeouts_evict(self) -> Breach | None:
        """While all faults have been short interruptions of one node, that node is a member."""
        now = self.sample.time
        begun = [each for each in self._faults if each.time <= now]
        short = all(each.kind in (faults.ISOLATE, faults.PAUSE) and min(each.until, now) - each.time < SURVIVED for each in begun)
        struck = {node for each in begun for node in each.nodes}
        for member, standing in self.sample.nodes.items() if short and len(struck) == 1 else ():
            if not standing.paused and not struck.issubset(standing.members):
                return member, f"it has dropped node {min(struck)}"
        return None

    def holds_cost_no_quorum(self) -> Breach | None:
        """If the healthy nodes have a majority, a ring without a majority quarantines none of them."""
        healthy, has_majority = self._healthy(), self._standings.has_majority
        for member in healthy if self._undisturbed() and has_majority(healthy) else ():
            standing = self.sample.nodes[member]
            if not has_majority(standing.members) and (held := standing.holds.keys() & healthy):
                return member, f"it is in {standing.members} and holds {held}"
        return None

    def members_agree(self) -> Breach | None:
        """The healthy members of a quorate ring hold the same nodes."""
        quorate, nodes, now = self._quorate(), self.sample.nodes, self.sample.time
        for member in self._standings.votes:
            peers = [peer for peer in quorate if member in quorate and nodes[peer].ring_id == nodes[member].ring_id]
            views = {peer: sorted(nodes[peer].holds) for peer in peers if peer in self._healthy()}
            if len(set(map(tuple, views.values()))) <= 1:
                self._agreed_at[member] = now
            elif now - self._agreed_at[member] > AGREEING:
                return member, f"the members hold {views}"
        return None

    def readmission_needs_evidence(self) -> Breach | None:
        """While all others are healthy and have a majority, a held node stays out for as long as its fault lasts."""
        healthy, nodes, now = self._healthy(), self.sample.nodes, self.sample.time
        sick = set(self._standings.votes).difference(healthy)
        if len(sick) != 1 or not self._undisturbed() or not self._standings.has_majority(healthy):
            self._held_since.clear()
            return None
        (node,) = sick
        if all(member in self._quorate() and node in nodes[member].holds for member in healthy):
            self._held_since.setdefault(node, now)
        back = any(node in nodes[member].members for member in healthy)
        return (node, "it is back") if back and self._held_since.get(node, inf) < now else None

    def _faults_of(self, node: int) -> list[InjectedFault]:
        return [each for each in self._faults if each.nodes == (node,) and each.time <= self.sample.time]

    def _missed_stops(self, witness: int, node: int) -> int:
        """Return how many clean stops of a node fell into the witness's packet loss."""
        stops = [each.time for each in self._faults_of(node) if each.kind == faults.LEAVE]
        losses = [each for each in self._faults_of(witness) if each.kind in LOSING_LEAVES]
        return sum(each.time <= stop < each.until for each in losses for stop in stops)

    def _quorate(self) -> list[int]:
        """Return the running nodes that are operational in a ring with a majority."""
        running = {node: each for node, each in self.sample.nodes.items() if each.operational and not each.paused}
        return [node for node, each in running.items() if self._standings.has_majority(each.members)]

    def _undisturbed(self) -> bool:
        """Return whether no fault has begun or ended recently."""
        return not any(0 <= self.sample.time - moment < SETTLING for each in self._faults for moment in (each.time, each.until))

    def _healthy(self) -> list[int]:
        return [node for node in self._standings.votes if all(each.until < self.sample.time for each in self._faults_of(node))]
