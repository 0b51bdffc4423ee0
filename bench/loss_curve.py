"""The cost of one lossy node at every rate of loss, in the simulator: ``python -m bench.loss_curve``.

Prints one line of CSV for each combination of the options, and exits with 1 if any misses a goal. All 1,296 take several hours.
"""

from __future__ import annotations

import argparse
import sys
from functools import partial
from itertools import product
from math import inf
from random import Random
from typing import Final, NamedTuple

from corosyncd.process_pool import as_completed
from corosyncsim.checkers import spare_node
from corosyncsim.formed import RETURN_LIMIT
from corosyncsim.plan.faults import DIRECTIONS, LOSS, Fault
from corosyncsim.search.impact import impact_of
from corosyncsim.search.probed import ProbedCluster

TIMERS: Final[dict[str, dict[str, int]]] = {"default": {}, "proxmox": {"token_coefficient": 125}}
SECONDS: Final = 300.0


class Point(NamedTuple):
    """One run. ``burst`` is the mean length of an outage in seconds, or 0 for random loss."""

    nodes: int
    timers: str
    seed: int
    lossy: int
    percent: int
    direction: str
    burst: float


def measure(point: Point) -> tuple[str, list[str]]:
    """Return the point's figures, and the goals that it misses."""
    probed = ProbedCluster.on_lan(point.nodes, TIMERS[point.timers], seed=100 * point.seed + point.percent)
    cluster, timers = probed.cluster, probed.cluster.parameters
    probed.strike(Fault(0.0, LOSS, inf, (point.lossy,), point.percent, direction=point.direction, seconds=point.burst))
    cluster.run(SECONDS)
    impact = impact_of(probed.observed(), cluster.plan, cluster.nodes.keys() - {point.lossy})
    missed, delivering = {each.name for each in spare_node.check(cluster.recorder.history)}, 1 - impact.stalled / SECONDS
    reported = not impact.evictions or probed.is_reported(point.lossy)
    back = probed.heal()
    goals = {
        "harmed": spare_node.BYSTANDERS.name not in missed,
        "stall": impact.stall <= 2 * (timers.token + timers.consensus),
        "delivering": delivering >= 0.9,
        "evictions": spare_node.ONE_EVICTION.name not in missed,
        "reported": reported,
        "return": back < RETURN_LIMIT,
    }
    figures = f"{impact.stall:.1f},{delivering:.3f},{impact.evictions},{back:.1f}"
    return figures, [name for name, met in goals.items() if not met]


def main() -> int:
    """Measure the points in a fixed, shuffled order, so that any part of a run is a fair sample."""
    parser = argparse.ArgumentParser(prog="bench.loss_curve", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[3, 5, 16])
    parser.add_argument("--timers", choices=TIMERS, nargs="+", default=list(TIMERS))
    parser.add_argument("--seed", type=int, nargs="+", default=[1])
    parser.add_argument("--lossy", type=int, choices=(1, 2, 3), nargs="+", default=[1, 3], help="the lossy node's id")
    parser.add_argument("--percent", type=int, nargs="+", default=list(range(10, 100, 5)))
    parser.add_argument("--direction", choices=DIRECTIONS, nargs="+", default=DIRECTIONS)
    parser.add_argument("--burst", type=float, nargs="+", default=[0.0, 0.1], help="mean seconds of an outage; 0 is random loss")
    parser.add_argument("--sample", type=int, help="measure only this many points")
    parser.add_argument("--jobs", type=int, default=1)
    options = parser.parse_args()
    if min(options.nodes) < 3 or options.jobs < 1:
        parser.error("expected at least 3 nodes and 1 job")
    points = [Point(*values) for values in product(*(getattr(options, name) for name in Point._fields))]
    Random(0).shuffle(points)
    print(*Point._fields, "longest_stall,delivering,evictions,back_after,missed", sep=",", flush=True)
    calls = ((point, partial(measure, point)) for point in points[: options.sample])
    failed = False
    for point, (figures, missed) in as_completed(calls, options.jobs, lambda _, reason: (",,,", [reason]), daemon=True):
        print(*point, figures, " ".join(missed), sep=",", flush=True)
        failed |= bool(missed)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
