"""The rules of docs/internals/quarantine.md as properties of generated runs.

    python -m tests.simulation.sick_nodes 1-500

Each seed draws a cluster, one or two sick nodes, and faults that no node is to blame for: switch reboots and clean restarts.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from random import Random
from typing import Final, NamedTuple

from corosyncd.totem.events import Queue
from corosyncd.totem.guards.quarantine import QuarantineStatus
from corosyncd.totem.ring import State
from corosyncsim import sickness
from corosyncsim.cluster import Cluster
from corosyncsim.model.node import Power
from corosyncsim.sickness import SHORT_TIMERS, Fault, VotingRing

HOLD_DOWN: Final = 30.0
"""``totem.quarantine_hold`` of even seeds, in seconds. Odd seeds have the default, which is none."""
SETTINGS: Final = {**SHORT_TIMERS, "seqno_unchanged_const": 3}
SURVIVED: Final = 3.5
"""Seconds of an outage or a pause that these timers tolerate."""
SAMPLE: Final = 0.25
SETTLING: Final = 15.0
"""Seconds after a fault begins or ends in which rings may still be re-forming."""
AGREEING: Final = 2.0
"""Seconds for which the members of one ring may disagree about a hold."""
INTERRUPTING: Final = (sickness.outage, sickness.pause, sickness.crash, sickness.reboot)
DEGRADING: Final = (sickness.blackhole, sickness.outbound_blackhole, sickness.heavy_loss, sickness.deafness)
LOSING_LEAVES: Final = (sickness.heavy_loss, sickness.deafness, sickness.outage)


def clean_restart(cluster: Cluster, node: int, on: bool) -> None:
    (cluster.nodes[node].leave if on else cluster.nodes[node].start)()


def switch_reboot(cluster: Cluster, _node: int, on: bool) -> None:
    for node in cluster.nodes:
        sickness.outage(cluster, node, on)


class Episode(NamedTuple):
    fault: Fault
    node: int
    """0 for all nodes."""
    begins: float
    ends: float

    def __str__(self) -> str:
        return f"{self.fault.__name__} of {self.node or 'all'} from {self.begins:.1f} to {self.ends:.1f} s"


@dataclass(frozen=True)
class Scenario:
    seed: int
    votes: dict[int, int]
    episodes: list[Episode]

    def __str__(self) -> str:
        return f"seed {self.seed}: votes {self.votes}; " + "; ".join(map(str, self.episodes))

    def has_majority(self, nodes) -> bool:
        return 2 * sum(self.votes[node] for node in nodes) > sum(self.votes.values())


def draw(seed: int) -> Scenario:
    random = Random(seed)
    nodes = range(1, random.choice((3, 3, 4, 5, 5, 6)) + 1)
    votes = {node: random.choice((1, 1, 1, 1, 1, 2)) for node in nodes}
    first, second, third = random.sample(nodes, 3)
    episodes = _sickness(random, first, 1.0)
    ends = episodes[-1].ends
    if random.random() < 0.3:
        episodes += _sickness(random, second, random.uniform(1, ends))
    elif random.random() < 0.5:
        begins = random.uniform(1, ends + 10)
        episodes.append(Episode(random.choice(INTERRUPTING), second, begins, begins + random.uniform(20, 30)))
    if random.random() < 0.4:
        begins = random.uniform(1, ends + 10)
        episodes += [Episode(clean_restart, third, at, at + 2) for at in (begins, begins + 8)]
    if random.random() < 0.3:
        begins = max(episode.ends for episode in episodes) + random.uniform(0.5, 10)
        episodes += [Episode(switch_reboot, 0, at, at + random.uniform(2, 8)) for at in (begins, begins + 15)]
    return Scenario(seed, votes, sorted(episodes, key=lambda episode: episode.begins))


def _sickness(random: Random, node: int, begins: float) -> list[Episode]:
    if random.random() < 0.35:
        return [Episode(random.choice(DEGRADING), node, begins, begins + random.uniform(30, 70))]
    fault, episodes = random.choice(INTERRUPTING), []
    for _ in range(random.randint(1, 5)):
        episodes.append(Episode(fault, node, begins, begins + random.uniform(1, 10)))
        begins = episodes[-1].ends + random.uniform(1, 15)
    return episodes


class Run:
    """Runs a scenario. ``broken`` holds the first violation of each property."""

    def __init__(self, scenario: Scenario) -> None:
        self.scenario = scenario
        self.hold_down = 0.0 if scenario.seed % 2 else HOLD_DOWN
        settings = SETTINGS | {"quarantine_hold": int(self.hold_down * 1000)}
        self.ring = VotingRing.form(len(scenario.votes), settings, seed=scenario.seed, votes=scenario.votes)
        self.cluster = self.ring.cluster
        self.broken: dict[str, str] = {}
        self.ever_held = False
        self._began = self.cluster.kernel.now
        self._agreed_at = dict.fromkeys(scenario.votes, 0.0)
        self._held_since: dict[int, float] = {}

    @property
    def now(self) -> float:
        return self.cluster.kernel.now - self._began

    def play(self) -> None:
        for fault, node, begins, ends in self.scenario.episodes:
            self.cluster.kernel.at(self._began + begins, fault, self.cluster, node, True)
            self.cluster.kernel.at(self._began + ends, fault, self.cluster, node, False)
        repaired = max(episode.ends for episode in self.scenario.episodes)
        for sample in range(int((repaired + self.hold_down + SETTLING) / SAMPLE)):
            self.cluster.run(SAMPLE)
            if sample % 8 == 0 and (running := self.running()):  # A size limit harms only a ring that has large messages.
                self.ring.send(running[sample // 8 % len(running)], 1200, Queue.SAFE)
            for check in PROPERTIES:
                if violation := check(self):
                    self.broken.setdefault(check.__name__, f"at {self.now:.2f} s, {violation}")
            if self.now > repaired and not self.cluster.still_apart():
                return
        self.broken["repaired_nodes_return"] = "; ".join(self.cluster.still_apart())

    def running(self) -> list[int]:
        return [node_id for node_id, node in self.cluster.nodes.items() if node.power is Power.UP]

    def holds(self, member: int) -> dict[int, QuarantineStatus]:
        standing = self.ring.ring(member).quarantined(self.cluster.kernel.now)
        return {status.node: status for status in standing if status.held and status.node != member}

    def faults_of(self, node: int) -> list[Episode]:
        return [each for each in self.scenario.episodes if each.node == node and each.begins <= self.now]

    def missed_stops(self, member: int, node: int) -> int:
        """How many clean stops of a held node fell into the packet loss of the member on whose evidence the hold rests."""
        adopted = self.ring.ring(member)._state.guards.quarantine.records[node].adopted
        stops = [each.begins for each in self.faults_of(node) if each.fault is clean_restart]
        return max(
            sum(each.fault in LOSING_LEAVES and each.begins <= at < each.ends for each in self.faults_of(witness) for at in stops)
            for witness in (self.scenario.votes if adopted else [member])
        )

    def quorate(self) -> list[int]:
        """The running nodes that are operational in a ring with a majority."""
        rings = {node: self.ring.ring(node) for node in self.running()}
        return [n for n, ring in rings.items() if ring.state is State.OPERATIONAL and self.scenario.has_majority(ring.members)]

    def undisturbed(self) -> bool:
        """Whether no fault has begun or ended recently."""
        moments = (moment for each in self.scenario.episodes for moment in (each.begins, each.ends))
        return not any(0 <= self.now - moment < SETTLING for moment in moments)

    def healthy(self) -> list[int]:
        return [node for node in self.scenario.votes if all(each.ends < self.now for each in self.faults_of(node))]

    # The properties. Each returns a description of its current violation, or None.

    def only_repeated_harm_is_held(self) -> str | None:
        """One interruption, clean stops that are heard, and switch reboots cause no hold-down, and by default nothing does."""
        for member in self.quorate():
            for node, status in self.holds(member).items():
                harm = sum(2 if each.fault in DEGRADING else each.fault in INTERRUPTING for each in self.faults_of(node))
                harm += self.missed_stops(member, node)
                self.ever_held = True
                if status.hold > (self.hold_down if harm >= 2 else 0.0):
                    return f"node {member} has {status}"
        return None

    def only_the_timeouts_evict(self) -> str | None:
        """While all faults have been short interruptions of one node, that node is a member."""
        begun = [each for each in self.scenario.episodes if each.begins <= self.now]
        short = all(
            each.fault in (sickness.outage, sickness.pause) and min(each.ends, self.now) - each.begins < SURVIVED
            for each in begun
        )
        if short and len({each.node for each in begun}) == 1:
            for member in self.running():
                if begun[0].node not in self.ring.ring(member).members:
                    return f"node {member} has dropped node {begun[0].node}"
        return None

    def deadlines_are_kept(self) -> str | None:
        return next(map(str, self.cluster.recorder.deadlines.violations), None)

    def holds_cost_no_quorum(self) -> str | None:
        """If the healthy nodes have a majority, a ring without a majority quarantines none of them."""
        healthy = self.healthy()
        if not self.undisturbed() or not self.scenario.has_majority(healthy):
            return None
        for member in healthy:
            ring = self.ring.ring(member)
            if not self.scenario.has_majority(ring.members) and (held := self.holds(member).keys() & healthy):
                return f"node {member} is in {ring.members} and holds {held}"
        return None

    def members_agree(self) -> str | None:
        quorate = self.quorate()
        for member in self.scenario.votes:
            peers = [
                peer for peer in quorate if member in quorate and self.ring.ring(peer).ring_id == self.ring.ring(member).ring_id
            ]
            views = {peer: sorted(self.holds(peer)) for peer in peers if peer in self.healthy()}
            if len(set(map(tuple, views.values()))) <= 1:
                self._agreed_at[member] = self.now
            elif self.now - self._agreed_at[member] > AGREEING:
                return f"the members hold {views}"
        return None

    def readmission_needs_evidence(self) -> str | None:
        """While all others are healthy and have a majority, a held node stays out for as long as its fault lasts."""
        healthy = self.healthy()
        sick = set(self.scenario.votes).difference(healthy)
        if len(sick) != 1 or not self.undisturbed() or not self.scenario.has_majority(healthy):
            self._held_since.clear()
            return None
        (node,) = sick
        holders = [member for member in healthy if member in self.quorate() and node in self.holds(member)]
        if len(holders) == len(healthy):
            self._held_since.setdefault(node, self.now)
        back = any(node in self.ring.ring(member).members for member in healthy)
        return f"node {node} is back" if back and self._held_since.get(node, inf) < self.now else None


PROPERTIES: Final[tuple[Callable[[Run], str | None], ...]] = (
    Run.only_repeated_harm_is_held,
    Run.only_the_timeouts_evict,
    Run.deadlines_are_kept,
    Run.holds_cost_no_quorum,
    Run.members_agree,
    Run.readmission_needs_evidence,
)
SEEDS_WITH_A_HOLD = 50
"""A run of this many seeds must quarantine a node. Fewer may be the replay of a failure."""


def played(seed: int) -> Run:
    run = Run(draw(seed))
    run.play()
    return run


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seeds", metavar="FIRST-LAST")
    first, _, last = parser.parse_args().seeds.partition("-")
    totals: Counter[str] = Counter()
    for seed in range(int(first), int(last or first) + 1):
        run = played(seed)
        totals.update(runs=1, with_a_hold=run.ever_held, failed=bool(run.broken))
        for name, violation in run.broken.items():
            print(f"{run.scenario}\n  {name}: {violation}", flush=True)
    print(", ".join(f"{name.replace('_', ' ')}: {count}" for name, count in totals.items()))
    if totals["runs"] >= SEEDS_WITH_A_HOLD and not totals["with_a_hold"]:
        print("no node was quarantined, so the rules were not checked")
        return 1
    return int(totals["failed"] > 0 or not totals["runs"])


if __name__ == "__main__":
    sys.exit(main())
