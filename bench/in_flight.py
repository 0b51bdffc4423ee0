"""The rate of 64-byte messages by the number in flight, in three layouts of two nodes: ``python -m bench.in_flight``."""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bench import charts, command_line
from bench.figures import COMPILED, LAN, OWN_CORES, PURE, SPARE, UPSTREAM
from bench.programs import Programs, compiled
from bench.report import ratio_row
from bench.trial import SMALL, Cluster, cluster, run_load
from corosynclab.node import PACKAGES

LAYOUTS: Final = {"A core for each node": OWN_CORES, "The same, with a LAN's delay": LAN, "A spare core for the clients": SPARE}
UNLIMITED: Final = "any"
IN_FLIGHT: Final = ("1", "4", "16", "64", "256", UNLIMITED)
LATENCIES: Final = {
    "round trip, µs": ("latency", "p50_us"),
    "its p99, µs": ("latency", "p99_us"),
    "a request that the other node answers, µs": ("request", "p50_us"),
}
ROUND_TRIPS: Final = 600
TITLE: Final = "Thousands of 64-byte messages per second"


def rate(ring: Cluster, programs: Programs, seconds: float, in_flight: str) -> float:
    """Return the thousands of messages per second."""
    limit = () if in_flight == UNLIMITED else (in_flight,)
    return float(run_load(ring, programs, "throughput", SMALL, seconds, "1", *limit)["per_second"]) / 1000


def measure(rings: list[Cluster], programs: Programs, seconds: float, repeats: int) -> charts.Curves:
    """Print one layout's rows, and return its rates."""
    curves = {}
    for in_flight in IN_FLIGHT:
        runs = [[rate(ring, programs, seconds, in_flight) for ring in rings] for _ in range(repeats)]
        print(ratio_row(f"{in_flight} in flight, 1,000/s", runs), flush=True)
        curves[in_flight] = list(zip(*runs, strict=True))
    for label, (mode, figure) in LATENCIES.items():
        runs = [[run_load(ring, programs, mode, SMALL, ROUND_TRIPS)[figure] for ring in rings] for _ in range(repeats)]
        print(ratio_row(label, runs, digits=0), flush=True)
    return curves


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.in_flight", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--seconds", type=command_line.seconds, default=0.5, help="of each load (0.5)")
    parser.add_argument("--chart", type=command_line.writable, metavar="FILE", help="draw the curves there, as SVG or PNG")
    options = parser.parse_args()
    command_line.require_lab()
    sides: dict[str, Path] = {COMPILED if options.compiled else PURE: options.compiled or PACKAGES, UPSTREAM: PACKAGES}
    panels = {}
    with compiled() as programs:
        print("| | corosyncd | Corosync | Ratio |\n|---|--:|--:|--:|")
        for title, layout in LAYOUTS.items():
            with ExitStack() as stack:
                rings = [stack.enter_context(cluster(side, layout, None, path)) for side, path in sides.items()]
                for ring in rings:
                    ring.wait_formed()
                print(f"| **{title}** | | | |")
                panels[title] = measure(rings, programs, options.seconds, options.repeats)
    if options.chart:
        charts.save(charts.curves(TITLE, "Messages in flight", panels), options.chart)


if __name__ == "__main__":
    command_line.run_main("bench.in_flight", main)
