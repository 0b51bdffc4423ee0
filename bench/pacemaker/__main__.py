"""Time from a fault until Pacemaker runs the resource on another node: ``python -m bench.pacemaker``.

Three hosts run the real systemd units, with encrypted knet and a fence agent that cuts their power. Each daemon has its default
timers and scheduling. Every run gets a new cluster, and the fault strikes the node that runs the resource, which is not the DC.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from bench import command_line, conditions
from bench.pacemaker.cluster import started
from bench.report import median_and_range
from corosynclab import DEADLINE
from corosynclab.node import PACKAGES
from devtools.stack.failover import CLUSTERS
from devtools.stack.history import now
from devtools.stack.installation import missing_packages

FAULTS: Final = ("crash", "lost-host")
LOADS: Final = ("idle", "busy")
SPINNERS_PER_CPU: Final = 2
WARM_UP: Final = 2.0
"""Seconds for which the load runs before the fault."""


@contextmanager
def load(busy: bool) -> Iterator[None]:
    """Keep every CPU busy with ordinary processes, if ``busy``."""
    with ExitStack() as stack:
        for _ in range(SPINNERS_PER_CPU * len(os.sched_getaffinity(0)) if busy else 0):
            spinner = stack.enter_context(subprocess.Popen(["timeout", str(2 * DEADLINE), "sh", "-c", "while :; do :; done"]))
            stack.callback(spinner.terminate)
        time.sleep(WARM_UP)
        yield


def measure(fault: str, busy: bool, upstream: bool, packages: Path) -> float:
    """Return the seconds from the fault to the resource's start on another node. Raises LabError."""
    with TemporaryDirectory() as logs, started(CLUSTERS["three"], upstream, Path(logs), packages) as cluster:
        if not upstream:
            cluster.check_build()
        with load(busy):
            if fault == "crash":
                struck = cluster.strike("kill")
            else:
                struck = now()
                cluster.victim.power_off()
            cluster.wait(lambda: cluster.running() - {cluster.victim.name}, "the resource on another node")
        return cluster.history().find("start")[-1].time - struck


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.pacemaker", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS, help="(all)")
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=LOADS, help="(all)")
    options = parser.parse_args()
    command_line.require_lab(*missing_packages())
    packages = options.compiled if options.compiled else PACKAGES
    facts = conditions.of_machine()
    print("| Fault | Machine | corosyncd, s | upstream, s | Advantage |\n|---|---|--:|--:|--:|")
    for fault, machine in product(options.faults, options.loads):
        seconds: dict[bool, list[float]] = {False: [], True: []}
        for repeat in range(options.repeats):
            for upstream in (True, False) if repeat % 2 else (False, True):
                seconds[upstream].append(measure(fault, machine == "busy", upstream, packages))
        cells = " | ".join(median_and_range(values, 1) for values in seconds.values())
        advantage = statistics.median(seconds[True]) / statistics.median(seconds[False])
        print(f"| {fault} | {machine} | {cells} | {advantage:.2f} |", flush=True)
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")


if __name__ == "__main__":
    command_line.run_main("bench.pacemaker", main)
