"""Measures the impact of one faulty node on a large simulated ring: ``python -m bench.sick_node_simulated NODES [MINUTES]``."""

from __future__ import annotations

import argparse

from corosyncsim.sickness import SHORT_TIMERS, SICKNESSES, VotingRing

SETTINGS = {**SHORT_TIMERS, "seqno_unchanged_const": 3}
"""Fewer idle rotations than the default, which would dominate the run time."""
PERIOD = 1.0
"""Seconds between two messages."""


def main() -> None:
    """Print one row for each fault."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", type=int)
    parser.add_argument("minutes", type=float, nargs="?", default=10.0)
    names = {str(sickness): sickness for sickness in SICKNESSES}
    parser.add_argument("--sicknesses", nargs="+", choices=names, default=list(names), metavar="NAME", help="%(choices)s (all)")
    options = parser.parse_args()
    print("| Nodes | Sickness | Stalls | Delivering | Back after, s |\n|--:|---|--:|--:|--:|")
    for sickness in map(names.__getitem__, options.sicknesses):
        outcome = VotingRing.form(options.nodes, SETTINGS).suffer(sickness, options.nodes, 60 * options.minutes, PERIOD)
        figures = f"{outcome.stalls} | {100 * outcome.delivering:.1f} % | {outcome.back_after:.0f}"
        print(f"| {options.nodes} | {sickness} | {figures} |", flush=True)


if __name__ == "__main__":
    main()
