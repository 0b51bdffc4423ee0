"""Generates a run's quorum options, and faults that last long enough for them to matter."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from random import Random
from typing import Final

from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Plan
from corosyncsim.plan.options import Options
from corosyncsim.services.service_faults import NAMES

TWO_NODE_VARIANTS: Final = ("majority", "weights", "two_node", "two_node", "tie_breaker", "ffsplit", "ffsplit", "lms")
MULTI_NODE_VARIANTS: Final = (
    "majority",
    "majority",
    "weights",
    "tie_breaker",
    "last_man_standing",
    "downscale",
    "ffsplit",
    "lms",
)
DEVICE_TIMEOUTS: Final = (2.0, 2.0, 4.0, 10.0)
"""Device timeouts in seconds. The default of 10 leaves time for only one decision per run."""
OUTAGES: Final = (0, 1, 1, 2)
EARLY_GATHERS: Final = (faults.CRASH, faults.LEAVE, faults.KILL_ENGINE)


def with_quorum(plan: Plan) -> Plan:
    """Add quorum options to a plan with services, and a client on each node that polls as sbd does."""
    assert plan.services is not None
    random = Random(f"quorum of seed {plan.seed}")
    options = replace(_options(random, plan, plan.services), pollers=True)
    timeouts = plan.timeouts
    if options.device and random.random() < 0.7:
        timeouts = {**timeouts, "fast_failover": 0}  # fast_failover is off by default with a quorum device.
    outages = [fault for _ in range(random.choice(OUTAGES)) for fault in _outage(random, plan, options)]
    schedule = sorted((fault for fault in (*plan.faults, *outages) if fault.time < plan.duration), key=lambda fault: fault.time)
    return replace(plan, services=options, timeouts=timeouts, faults=tuple(schedule))


def _options(random: Random, plan: Plan, options: Options) -> Options:
    count = len(plan.node_ids)
    match random.choice(TWO_NODE_VARIANTS if count == 2 else MULTI_NODE_VARIANTS):
        case "weights":
            return replace(options, votes=tuple(random.choice((1, 1, 2, 3)) for _ in plan.node_ids))
        case "two_node":
            return replace(options, two_node=True)
        case "tie_breaker":
            named = random.choice(("lowest", "highest", str(random.choice(plan.node_ids))))
            return replace(options, tie_breaker=named, wait_for_all=options.wait_for_all or count % 2 == 1)
        case "last_man_standing":
            window = plan.timeouts["token"] / 1000 * random.choice((0.5, 2.0))
            return replace(options, last_man_standing=window, tie_breaker=random.choice(("", "lowest")) if count % 2 == 0 else "")
        case "downscale":
            away = 2 * plan.timeouts["token"] / 1000  # A restart delay in which several nodes can leave.
            return replace(options, allow_downscale=True, expected_votes=random.randint(2, count - 1), restart_delay=away)
        case "ffsplit" | "lms" as algorithm:
            return replace(options, device=algorithm, device_timeout=random.choice(DEVICE_TIMEOUTS))
    return options


def _outage(random: Random, plan: Plan, options: Options) -> Iterator[Fault]:
    token = plan.timeouts["token"] / 1000
    time = random.uniform(0.1, 0.7) * plan.duration
    length = token * random.uniform(3.0, 8.0) + (2 * options.device_timeout if options.device else 0.0)
    nodes = random.sample(plan.node_ids, len(plan.node_ids))
    if (options.last_man_standing or options.allow_downscale) and random.random() < 0.6:
        kind = faults.LEAVE if options.allow_downscale else random.choice((faults.CRASH, faults.HOST_DOWN, faults.ISOLATE))
        step = options.last_man_standing + token * (0.5 if kind in EARLY_GATHERS else 3.0)
        for turn, node_id in enumerate(nodes[1:]):
            yield Fault(time + turn * step, kind, length + (len(nodes) - turn) * step, (node_id,))
    elif random.random() < 0.25:
        yield Fault(time, random.choice((faults.PAUSE, faults.HOST_DOWN)), length, (nodes[0],))
    else:
        side = tuple(nodes[: random.randint(1, len(nodes) // 2)])
        yield Fault(time, faults.PARTITION, length, side)
        if random.random() < 0.5:
            kind, delay = random.choice(EARLY_GATHERS), random.uniform(0.0, token)
            yield Fault(time + delay, kind, length, (nodes[-1],), random.randrange(len(NAMES)) * (kind == faults.KILL_ENGINE))
    if options.device and random.random() < 0.5:
        cut_off = tuple(nodes[: random.choice((1, 1, len(nodes)))])
        yield Fault(time + random.choice((0.0, random.uniform(0.0, length))), faults.DEVICE_CUT, length, cut_off)
