"""Checks the search's model of Corosync against the real one, world by world: ``python -m bench.baseline``. Needs root and gcc.

Each cell has the median and the range of the runs. ``--daemon`` checks the simulation of corosyncd instead.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial
from statistics import median
from typing import Final

from bench import conditions
from bench.real_world import play
from devtools.simulator.parallel import parallel_map
from devtools.simulator.scenarios.comparison import world_of
from devtools.simulator.scenarios.scenario import command
from devtools.simulator.search.impact import Impact
from devtools.simulator.search.trial import BASELINE, DEFAULTS, NO_EXTENSIONS, run_trial
from devtools.simulator.search.worlds import World

WORLDS: Final = {
    "loss-25": ("links=1", "loss 3 percent=25", ""),
    "loss-60": ("links=1", "loss 3 percent=60", ""),
    "far-loss-40": ("links=1 far=3 distance=40ms", "loss 3 percent=40", ""),
    "two-nodes-loss-40": ("links=1 nodes=1,2 two_node=yes", "loss 2 percent=40", ""),
    "udpu-loss-40": ("", "loss 3 percent=40", ""),
    "flapping": ("links=1", "isolate 3 for=4.8s every=6s", ""),
    "rate-limit": ("links=1", "rate-limit 3 direction=inbound per_second=50", "size=4000"),
    "half-heard": ("links=1 nodes=1,2,3,4", "half-heard 3 direction=inbound peers=4 after=4s for=10s", ""),
    "multicast-outage": ("multicast=yes", "multicast-outage for=15s", ""),
    "broken-pair": ("links=1 loss=0.005", "cut 1 3", ""),
    "pauses": ("links=1", "pause-a-machine 3 for=5s every=9s", ""),
}
"""The options of ``cluster``, the fault, and the options of ``compare``, in the format of scenario files."""
VARIANTS: Final = {"upstream": BASELINE, "no-extensions": NO_EXTENSIONS, "corosyncd": DEFAULTS}
FIGURES: Final = ("harmed", "evictions", "two_quorums", "stall", "stalled", "starved", "useless")


def world(name: str) -> World:
    """Return the named world."""
    cluster, fault, probes = WORLDS[name]
    lines = (f"cluster token=3650ms delay=0.1ms services=yes {cluster}", fault, f"compare for=40s {probes}")
    return world_of([command(line) for line in lines])


def row(name: str, where: str, impacts: Sequence[Impact]) -> str:
    """Format the figures of some runs."""
    columns = ([getattr(impact, figure) for impact in impacts] for figure in FIGURES)
    return " | ".join(
        ["", name, where, *(f"{median(each):.0f} ({min(each):.0f}–{max(each):.0f})" for each in columns), ""]
    ).strip()


def main() -> None:
    """Print a table with two rows for each world."""
    parser = argparse.ArgumentParser(prog="bench.baseline", description=__doc__)
    parser.add_argument("--worlds", nargs="+", choices=WORLDS, default=list(WORLDS), metavar="NAME", help="%(choices)s (all)")
    parser.add_argument("--daemon", choices=VARIANTS, default="upstream")
    parser.add_argument("--runs", type=int, default=4, help="runs of each world on real daemons, of about a minute each (4)")
    parser.add_argument("--seeds", type=int, default=12, help="runs of each world in the simulator (12)")
    parser.add_argument("--jobs", type=int, default=2, help="real clusters at a time (2)")
    options = parser.parse_args()
    if min(options.runs, options.seeds, options.jobs) < 1:
        parser.error("expected at least one run, seed and job")
    variant, facts = VARIANTS[options.daemon], conditions.of_machine()
    real = partial(play, upstream=variant is BASELINE, settings={"extensions": "no"} if variant is NO_EXTENSIONS else {})
    print(f"| World | | {' | '.join(FIGURES)} |\n|---|---|{'--:|' * len(FIGURES)}")
    for name in options.worlds:
        runs = list(parallel_map(real, [world(name)] * options.runs, options.jobs))
        if failure := next((run.failure for run in runs if run.result is None), ""):
            raise SystemExit(f"{name}: {failure}")
        print(row(name, "real", [run.result for run in runs if run.result]))
        print(row("", "simulated", [run_trial(world(name), variant, seed).impact for seed in range(options.seeds)]), flush=True)
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")


if __name__ == "__main__":
    main()
