"""Counts what real-time scheduling changes in a stream of 64-byte messages: ``python -m bench.wakeups``."""

from __future__ import annotations

import argparse
import re
import statistics
from collections import Counter
from collections.abc import Iterable
from itertools import product
from pathlib import Path
from typing import Final

from bench import command_line
from bench.figures import COMPILED, ENCRYPTED, PURE
from bench.programs import Programs, compiled
from bench.trial import NODES, SMALL, Cluster, cluster, run_all_senders, run_load
from corosynclab.node import PACKAGES

COLUMNS: Final = ("Messages/s", "Messages per rotation", "Executives' wake-ups", "Engines' wake-ups", "Context switches")


def _switches(ring: Cluster) -> Counter[str]:
    """Return how often the daemons' processes have slept, and the host's context switches."""
    executives = {node.process.pid for node in ring.lab if node.process}
    others = {pid for number in NODES for pid in ring.daemon(number)} - executives
    return Counter(executives=_sleeps(executives), engines=_sleeps(others), host=_number("/proc/stat", "ctxt"))


def _sleeps(pids: Iterable[int]) -> int:
    return sum(_number(f"/proc/{pid}/status", "voluntary_ctxt_switches:") for pid in pids)


def _number(path: str, name: str) -> int:
    return int(re.findall(rf"^{name}\s+(\d+)", Path(path).read_text(), re.MULTILINE)[0])


def measure(ring: Cluster, programs: Programs, senders: str, seconds: float) -> list[float]:
    """Return the COLUMNS. The last three are per 1,000 messages."""
    before = _switches(ring)
    if senders == "one":
        report = run_load(ring, programs, "throughput", SMALL, seconds)
    else:
        report = run_all_senders(ring, programs, SMALL, seconds)
    counts, messages = _switches(ring) - before, report["messages"]
    return [report["per_second"], messages / report["rotations"], *(1000 * counts[name] / messages for name in before)]


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.wakeups", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--seconds", type=command_line.seconds, default=2.0, help="of each load (2)")
    options = parser.parse_args()
    command_line.require_lab()
    runs: dict[tuple[str, str], list[list[float]]] = {row: [] for row in product(("one", "all"), ("yes", "no"))}
    with compiled() as programs:
        for _, mode in product(range(options.repeats), ("yes", "no")):
            with cluster(COMPILED if options.compiled else PURE, ENCRYPTED, mode, options.compiled or PACKAGES) as ring:
                ring.wait_formed()
                for senders in ("one", "all"):
                    runs[senders, mode].append(measure(ring, programs, senders, options.seconds))
    print(f"| Senders | `sched_rr` | {' | '.join(COLUMNS)} |\n|---|---|{'--:|' * len(COLUMNS)}")
    for row, samples in runs.items():
        cells = (f"{statistics.median(column):,.0f}" for column in zip(*samples, strict=True))
        print(f"| {' | '.join((*row, *cells))} |")


if __name__ == "__main__":
    command_line.run_main("bench.wakeups", main)
