"""Generates the faults of a sick node, path or site: those that last or recur, and leave the node running."""

from __future__ import annotations

from dataclasses import replace
from math import inf
from random import Random
from typing import Final

from corosyncsim.plan import faults
from corosyncsim.plan.faults import BOTH, INBOUND, OUTBOUND, Fault, Plan

# Common sicknesses, without a node. Each lasts until it is repaired.
OUTAGE: Final = Fault(0.0, faults.ISOLATE, inf, ())
DEAFNESS: Final = Fault(0.0, faults.HALF_HEARD, inf, (), direction=INBOUND)
BLACKHOLE: Final = Fault(0.0, faults.BLACK_HOLE, inf, (), 500, direction=INBOUND)
"""Its limit is below the smallest path MTU that knet would fall back to."""
OUTBOUND_BLACKHOLE: Final = replace(BLACKHOLE, direction=OUTBOUND)
HEAVY_LOSS: Final = Fault(0.0, faults.LOSS, inf, (), 60)
PAUSE: Final = Fault(0.0, faults.PAUSE, inf, ())
CRASH: Final = Fault(0.0, faults.CRASH, inf, ())
REBOOT: Final = Fault(0.0, faults.HOST_DOWN, inf, ())
CLEAN_RESTART: Final = Fault(0.0, faults.LEAVE, inf, ())

KINDS: Final = (
    *(faults.LOSS,) * 4,
    *(faults.ISOLATE, faults.DELAY, faults.RATE_LIMIT, faults.SLOW, faults.HALF_HEARD) * 2,
    faults.BLACK_HOLE,
    faults.NOT_TRANSITIVE,
)
"""The kinds that ``sickness`` draws, each as often as it is listed."""
SICK_SEEDS: Final = 0.5
"""The share of plans to which ``with_sickness`` adds a sickness."""


def with_sickness(plan: Plan) -> Plan:
    """Add a sickness that lasts for most of the run. It has its own random numbers, so the rest of the plan stays."""
    random = Random(f"sickness of seed {plan.seed}")
    if random.random() >= SICK_SEEDS:
        return plan
    fault = sickness(random, plan, random.choice(plan.node_ids), random.choice((*KINDS, *(faults.LOSS,) * 6)))
    fault = replace(fault, time=random.uniform(0.1, 0.3) * plan.duration)
    return replace(plan, faults=tuple(sorted((*plan.faults, fault), key=lambda each: each.time)))


def sickness(random: Random, plan: Plan, node: int, kind: str) -> Fault:
    """Generate a fault of this kind at or near a node. It starts at time 0, and its times scale with the plan's timeouts."""
    timeouts = (plan.timeouts["token"] + plan.timeouts["consensus"]) / 1000
    others = [other for other in plan.node_ids if other != node]
    one_link = plan.knet is not None and plan.knet.links > 1 and random.random() < 0.7
    fault = Fault(0.0, kind, inf, (node,), link=0 if one_link and kind != faults.SLOW else None)
    direction = random.choice((BOTH, BOTH, INBOUND, OUTBOUND))
    match kind:
        case faults.LOSS:
            burst = random.choice((0.0, 0.0, 0.0, 0.1, 0.5))
            fault = replace(_placed(random, plan, fault), number=random.randrange(5, 96), direction=direction, seconds=burst)
        case faults.DELAY:
            fault = replace(_placed(random, plan, fault), seconds=round(random.uniform(0.01, 0.12), 3))
        case faults.RATE_LIMIT:
            fault = replace(fault, number=round(10 ** random.uniform(1.4, 2.5)), direction=random.choice((INBOUND, direction)))
        case faults.SLOW:
            fault = replace(fault, seconds=round(10 ** random.uniform(-2.5, -1.5), 3))
        case faults.BLACK_HOLE:
            fault = replace(fault, number=random.choice((500, 1300)), direction=direction)
        case faults.HALF_HEARD:
            peers = tuple(sorted(random.sample(others, random.randint(1, max(1, len(others) // 2)))))
            after = round(random.uniform(0.0, 0.9) * timeouts, 1)
            return replace(fault, peers=peers, seconds=after, direction=random.choice((INBOUND, direction)))
        case faults.NOT_TRANSITIVE:
            fault = replace(fault, nodes=(node, random.choice(others)))
        case faults.MULTICAST_OUTAGE:
            fault = replace(fault, nodes=random.choice((plan.node_ids, (node,))))
    return paced(random, fault, timeouts, recurs=0.7 if kind == faults.ISOLATE else 0.1)


def paced(random: Random, fault: Fault, timeouts: float, recurs: float) -> Fault:
    """Make a fault recur with the given probability, and otherwise last or end. ``timeouts`` is token plus consensus."""
    if random.random() < recurs:
        down, up = (max(0.1, round(random.uniform(0.05, longest) * timeouts, 1)) for longest in (1.1, 0.8))
        return replace(fault, duration=down, every=round(down + up, 1))
    return replace(fault, duration=random.choice((inf, inf, inf, round(random.uniform(0.1, 2.5) * timeouts, 1))))


def _placed(random: Random, plan: Plan, fault: Fault) -> Fault:
    """Leave a fault at its node's port, or move it to one of its paths, to the uplink of a site or to the whole network."""
    place = random.choice(("port",) * 7 + ("path", "site", "network"))
    if place == "path":
        return replace(fault, peers=(random.choice([node for node in plan.node_ids if node not in fault.nodes]),))
    if place == "site":
        return replace(fault, nodes=plan.conditions.far or plan.node_ids[: len(plan.node_ids) // 2])
    return replace(fault, nodes=plan.node_ids) if place == "network" else fault
