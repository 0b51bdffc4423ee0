"""Latency and throughput of three encrypted nodes under random packet loss: ``python -m bench.packet_loss``."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bench import bad_paths, command_line, conditions
from bench.figures import COMPILED, ENCRYPTED, PURE, UPSTREAM
from bench.programs import BenchError, Programs, compiled
from bench.report import median_and_range
from bench.trial import SENDER, SMALL, Cluster, cluster, run_load
from corosynclab import LabError
from corosynclab.node import PACKAGES

PAUSES: Final = {"back to back": 0, "10 messages/s": 100}
"""Milliseconds between two round trips."""
LARGE: Final = 100_000
MOST_ROUND_TRIPS: Final = 1_000_000
REFORMED: Final = "runs in which the ring re-formed"


def measure(ring: Cluster, programs: Programs, seconds: float) -> dict[str, float]:
    """Return one run's figures by label. A transfer that does not finish counts as 0 MB/s. Raises BenchError, LabError."""
    membership = ring.lab[SENDER].membership()
    figures = {}
    _lose(ring, 10)
    for name, pause in PAUSES.items():
        times = run_load(ring, programs, "latency", SMALL, MOST_ROUND_TRIPS, str(pause), str(seconds))
        figures[f"1 % loss, {name}: median, ms"] = times["p50_us"] / 1000
        figures[f"1 % loss, {name}: p99, ms"] = times["p99_us"] / 1000
    _lose(ring, 50)
    try:
        rate = run_load(ring, programs, "throughput", LARGE, seconds / 4)["megabytes_per_second"]
    except (BenchError, LabError) as error:
        print(f"{ring.side}: {str(error).splitlines()[0]}", file=sys.stderr)
        rate = 0.0
    figures["5 % loss, 100 KB messages, MB/s"] = rate
    figures[REFORMED] = ring.lab[SENDER].membership() != membership
    return figures


def compare(sides: Sequence[tuple[str, Path]], options: argparse.Namespace) -> dict[str, dict[str, str]]:
    """Measure the daemons alternately, and return each one's column of the table. Raises BenchError, LabError."""
    runs: dict[str, list[dict[str, float]]] = {side: [] for side, _ in sides}
    with compiled() as programs:
        for repeat in range(options.repeats):
            for side, packages in sides[::-1] if repeat % 2 else sides:
                with cluster(side, ENCRYPTED, options.sched_rr, packages) as ring:
                    ring.wait_formed()
                    runs[side].append(measure(ring, programs, options.seconds))
    columns = {}
    for side, packages in sides:
        upstream = side == UPSTREAM
        columns[side] = {label: median_and_range([run[label] for run in runs[side]], 1) for label in runs[side][0]} | {
            REFORMED: f"{sum(run[REFORMED] for run in runs[side])} of {options.repeats}",
            "20 % loss on one of two links: back to clean latency, s (one run)": bad_paths.lossy_link(
                packages, options.sched_rr, upstream=upstream
            ),
            "path MTU shrinks: stall, s (one run)": bad_paths.shrunken_mtu(packages, options.sched_rr, upstream=upstream),
        }
    return columns


def _lose(ring: Cluster, permille: int) -> None:
    ring.lab.disable_offload()
    for node in ring.lab:
        node.faults.clear()
        node.faults.drop(permille)


def main() -> None:
    """Measure both daemons and print a table."""
    parser = argparse.ArgumentParser(prog="bench.packet_loss", description=__doc__)
    command_line.add_comparison_options(parser)
    parser.add_argument("--seconds", type=command_line.seconds, default=20.0, help="duration of each latency measurement (20)")
    command_line.add_scheduling_option(parser)
    options = parser.parse_args()
    ours = (COMPILED, options.compiled) if options.compiled else (PURE, PACKAGES)
    command_line.require_lab()
    facts = conditions.of_machine() | {"system.sched_rr": options.sched_rr}
    columns = compare((ours, (UPSTREAM, PACKAGES)), options)
    print(f"| | {' | '.join(columns)} |\n|---|--:|--:|")
    for label in columns[UPSTREAM]:
        print(f"| {label} | {' | '.join(column[label] for column in columns.values())} |")
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")


if __name__ == "__main__":
    command_line.run_main("bench.packet_loss", main)
