"""Measures the impact of one faulty node on a large simulated ring: ``python -m bench.sick_node_simulated NODES [MINUTES]``."""

from __future__ import annotations

import argparse
from itertools import pairwise

from corosynclab.overrides import FEW_IDLE_ROTATIONS
from corosyncsim.record.history import History, Installed, Process
from corosyncsim.sickness import SHORT_TIMERS, SICKNESSES, VotingRing

TIMERS = {"default": {}, "fast": SHORT_TIMERS}
PERIOD = 1.0
"""Seconds between two messages."""


def evictions(history: History, node: int) -> int:
    """Count the times that the node left the ring of node 2, which sends the messages."""
    rings = [event.members for event in history.events[Process(2, 1)] if isinstance(event, Installed)]
    return sum(node in earlier and node not in later for earlier, later in pairwise(rings))


def main() -> None:
    """Print one row for each fault."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", type=int)
    parser.add_argument("minutes", type=float, nargs="?", default=10.0)
    names = {str(sickness): sickness for sickness in SICKNESSES}
    parser.add_argument("--sicknesses", nargs="+", choices=names, default=list(names), metavar="NAME", help="%(choices)s (all)")
    parser.add_argument("--timers", choices=TIMERS, default="default", help="Corosync's defaults, or the fast profile (default)")
    options = parser.parse_args()
    print("| Nodes | Sickness | Stalls | Delivering | Sick node evicted | Back after, s |\n|--:|---|--:|--:|--:|--:|")
    for sickness in map(names.__getitem__, options.sicknesses):
        ring = VotingRing.form(options.nodes, TIMERS[options.timers] | FEW_IDLE_ROTATIONS)
        outcome = ring.suffer(sickness, options.nodes, 60 * options.minutes, PERIOD)
        evicted = evictions(ring.cluster.recorder.history, options.nodes)
        figures = f"{outcome.stalls} | {100 * outcome.delivering:.1f} % | {evicted} | {outcome.back_after:.0f}"
        print(f"| {options.nodes} | {sickness} | {figures} |", flush=True)


if __name__ == "__main__":
    main()
