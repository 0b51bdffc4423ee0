"""Generates a run's knet settings, and chooses which network faults affect only one link."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final

from corosyncd.config.ring_parameters import DEFAULTS
from corosyncd.knet.config import LinkMode
from corosyncsim.checkers.link_loss import LOSSES
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Plan, draw
from corosyncsim.plan.options import KnetOptions

LEAST_TOKEN: Final = 1000
"""Minimum token timeout in milliseconds. The ping interval is a quarter of it, and knet rejects much shorter intervals."""
PER_LINK_KINDS: Final = frozenset((*LOSSES, *faults.PATH_KINDS, faults.BLACK_HOLE, faults.STORM, faults.REJECT))
"""Fault kinds that can be confined to one link."""
ONE_LINK: Final = 0.7
"""Probability that a fault of a kind in ``PER_LINK_KINDS`` is confined to one link."""
CALM: Final = 0.5
"""Share of multi-link runs whose only faults are single link failures, one at a time."""
CYCLES: Final = 0.5
"""Share of the runs not selected by ``CALM`` that combine packet loss with reused knet sequence numbers."""
LONGEST_DELAY: Final = 0.001
"""Maximum network delay in seconds. The default timeouts leave a margin of only tens of milliseconds."""
CONSENSUS: Final = 1.2
SETTLED: Final = 13.0
"""Fault-free seconds before each link failure, so that all links are up and use their configured timeout."""


def draw_with_links(
    seed: int, nodes: tuple[int, int], duration: float, distance: str, links: tuple[int, int], *, encrypted: bool
) -> Plan:
    """Generate the plan for ``seed``, with a link count in the range ``links``."""
    random = Random(seed * 2_654_435_761 + 4)
    count = random.randint(*links)
    options = KnetOptions(
        links=count,
        mode=random.choice(tuple(LinkMode)),
        preferred=random.randrange(count),
        encrypted=encrypted,
        knet_mtu=random.choice((0, 0, 0, 1200)),
        interface_mtu=random.choice((1500, 1500, 9000)),
    )
    plan = draw(seed, nodes, duration, distance, LEAST_TOKEN)
    if count > 1 and random.random() < CALM:
        token = DEFAULTS["token"] + DEFAULTS["token_coefficient"] * max(0, len(plan.node_ids) - 2)
        timeouts = {**plan.timeouts, "token": token, "consensus": int(CONSENSUS * token)}
        conditions = replace(plan.conditions.calm(), delay=min(plan.conditions.delay, LONGEST_DELAY))
        load = replace(plan.load, pause=max(plan.load.pause, 1.0), burst=min(plan.load.burst, 5))
        losses = _losses(random, plan, count)
        return replace(plan, knet=options, timeouts=timeouts, conditions=conditions, load=load, faults=losses)
    conditions = replace(plan.conditions, replay=random.choice((0.0, 0.0, 0.001, 0.01)))
    schedule = tuple(
        replace(fault, link=random.randrange(count)) if fault.kind in PER_LINK_KINDS and random.random() < ONE_LINK else fault
        for fault in plan.faults
    )
    if random.random() < CYCLES:
        time, length = random.uniform(0.2, 0.5) * duration, duration / 2
        lossy = Fault(time, faults.STORM, length, plan.node_ids, conditions=replace(conditions, loss=0.02))
        cycles = [Fault(time, faults.KNET_CYCLES, length, (node,)) for node in plan.node_ids]
        schedule = tuple(sorted((*schedule, lossy, *cycles), key=lambda fault: fault.time))
    return replace(plan, knet=options, conditions=conditions, faults=schedule)


def _losses(random: Random, plan: Plan, links: int) -> tuple[Fault, ...]:
    """Schedule failures of one link at a time, each between some or all of the nodes."""
    losses: list[Fault] = []
    time = SETTLED
    while time < plan.duration:
        kind = random.choice(sorted(LOSSES))
        pair = kind in (faults.ONE_WAY, faults.NOT_TRANSITIVE)
        count = 2 if pair else 1 if kind == faults.ISOLATE else random.randint(1, len(plan.node_ids) - 1)
        length = random.uniform(0.1, 10.0)
        nodes = tuple(random.sample(plan.node_ids, count))
        losses.append(Fault(time, kind, length, nodes, link=random.randrange(links)))
        time += length + SETTLED + random.uniform(0.0, 3.0)
    return tuple(losses)
