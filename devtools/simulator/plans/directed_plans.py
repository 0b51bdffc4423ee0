"""Two series of plans for a bare ring, each aimed at one of its protections. The command's ``--plans`` runs them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import combinations
from random import Random
from typing import Final

from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import IDLE, Fault, Load, Plan
from devtools.simulator.plans import sick_plans

Pairs = tuple[tuple[int, int], ...]

SIZES: Final = range(3, 8)
MOST_PAIRS: Final = 4
CUTS: Final = (40.0, 40.0, 40.0, 100.0)
"""Seconds for which the pairs are broken, which span one or two readmission trials."""
LAN: Final = Conditions(delay=0.0002)
SHORT_TIMERS: Final = {"token": 1800, "token_coefficient": 0, "token_retransmits_before_loss_const": 10}
"""The timer settings of ``corosyncctl config new --timers fast``."""
HOLD_DOWN: Final = 30_000
"""``totem.quarantine_hold`` of even seeds. Odd seeds have the default, which is none."""
INTERRUPTIONS: Final = (sick_plans.OUTAGE, sick_plans.PAUSE, sick_plans.CRASH, sick_plans.REBOOT)
DEGRADATIONS: Final = (sick_plans.BLACKHOLE, sick_plans.OUTBOUND_BLACKHOLE, sick_plans.HEAVY_LOSS, sick_plans.DEAFNESS)


def _graphs() -> Iterator[tuple[int, Pairs]]:
    for count in SIZES:
        nodes = range(1, count + 1)
        yield from ((count, (pair,)) for pair in combinations(nodes, 2))
        for shared in nodes:
            others = [node for node in nodes if node != shared]
            # The shared node must reach at least one other node, or this would be a plain partition.
            for size in range(2, min(MOST_PAIRS, count - 2) + 1):
                for some in combinations(others, size):
                    yield count, tuple((shared, other) for other in some)


GRAPHS: Final = tuple(_graphs())
"""The node count and broken pairs of each graph that must settle: one pair, or two to four that share a node."""


def broken_pairs(seed: int) -> Plan:
    """Return a plan in which pairs break at startup or after the ring has formed. Successive seeds cycle through ``GRAPHS``."""
    count, pairs = GRAPHS[(seed - 1) % len(GRAPHS)]
    random = Random(f"broken links {seed}")
    lasts, delay = random.choice(CUTS), 10 ** random.uniform(-3.5, -2.2)
    token = int(max(200, count * delay * 1000 * random.uniform(15, 40)))
    consensus = int(token * random.uniform(1.2, 1.6))
    timeouts = {"token": token, "token_coefficient": 1, "join": 50, "consensus": consensus, "merge": 200}
    load = Load(pause=random.choice((0.3, 1.0, 1e6)), burst=3, large=0.0, largest=20_000, answers=0.0)
    begin = random.choice((0.0, 2.0))
    cuts = tuple(Fault(begin, faults.NOT_TRANSITIVE, lasts, pair) for pair in pairs)
    return Plan(seed, tuple(range(1, count + 1)), timeouts, Conditions(delay=delay), load, True, cuts, begin + lasts)


def sick_nodes(seed: int) -> Plan:
    """Return a plan with one or two sick nodes, and faults that no node is to blame for: switch reboots and clean restarts.

    Its times count from when the ring has formed.
    """
    random = Random(seed)
    nodes = tuple(range(1, random.choice((3, 3, 4, 5, 5, 6)) + 1))
    votes = tuple(random.choice((1, 1, 1, 1, 1, 2)) for _ in nodes)
    first, second, third = random.sample(nodes, 3)
    schedule = _episodes(random, first, 1.0)
    ends = _end(schedule)
    if random.random() < 0.3:
        schedule += _episodes(random, second, random.uniform(1, ends))
    elif random.random() < 0.5:
        begins = random.uniform(1, ends + 10)
        schedule.append(_at(random.choice(INTERRUPTIONS), (second,), begins, random.uniform(20, 30)))
    if random.random() < 0.4:
        begins = random.uniform(1, ends + 10)
        schedule += [_at(sick_plans.CLEAN_RESTART, (third,), time, 2.0) for time in (begins, begins + 8)]
    if random.random() < 0.3:
        begins = _end(schedule) + random.uniform(0.5, 10)
        schedule += [_at(sick_plans.OUTAGE, nodes, time, random.uniform(2, 8)) for time in (begins, begins + 15)]
    settings = {**SHORT_TIMERS, "seqno_unchanged_const": 3, "quarantine_hold": 0 if seed % 2 else HOLD_DOWN}
    schedule.sort(key=lambda fault: fault.time)
    return Plan(seed, nodes, settings, LAN, IDLE, True, tuple(schedule), _end(schedule), votes=votes)


def _episodes(random: Random, node: int, begins: float) -> list[Fault]:
    if random.random() < 0.35:
        return [_at(random.choice(DEGRADATIONS), (node,), begins, random.uniform(30, 70))]
    fault, episodes = random.choice(INTERRUPTIONS), []
    for _ in range(random.randint(1, 5)):
        episodes.append(_at(fault, (node,), begins, random.uniform(1, 10)))
        begins = _end(episodes) + random.uniform(1, 15)
    return episodes


def _at(fault: Fault, nodes: tuple[int, ...], time: float, duration: float) -> Fault:
    return replace(fault, nodes=nodes, time=time, duration=duration)


def _end(schedule: list[Fault]) -> float:
    return max(fault.time + fault.duration for fault in schedule)
