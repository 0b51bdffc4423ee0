"""The rate of Pacemaker's attribute and CIB updates: ``python -m bench.pacemaker.updates``.

A node that is not the DC makes one update after another with Pacemaker's own tools, as resource agents and administrators do.
The time ends when a third node's CIB has the last value. Each daemon has its default timers and scheduling.
"""

from __future__ import annotations

import argparse
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from bench import command_line
from bench.pacemaker.cluster import started
from bench.report import ratio_row
from corosynclab import wait_until
from corosynclab.node import PACKAGES
from devtools.stack.failover import CLUSTERS, FailoverCluster
from devtools.stack.installation import missing_packages

UPDATES: Final = {
    "node attributes, with `attrd_updater`": "attrd_updater --name bench --update",
    "the CIB, with `crm_attribute`": "crm_attribute --type crm_config --name bench --update",
}


def rate(cluster: FailoverCluster, command: str, count: int) -> float:
    """Return the updates per second. Raises LabError."""
    cluster.settle()
    run = time.monotonic_ns()
    cluster.victim.node.run("sh", "-ec", f"for number in $(seq {count}); do {command} {run}-$number; done")
    wait_until(lambda: f'"{run}-{count}"' in cluster.hosts[-1].output("cibadmin --query"), "the last update")
    return count * 1e9 / (time.monotonic_ns() - run)


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.pacemaker.updates", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--count", type=command_line.count, default=50, help="updates in each run (50)")
    options = parser.parse_args()
    command_line.require_lab(*missing_packages())
    with ExitStack() as stack:
        clusters = []
        for upstream in (False, True):
            logs = Path(stack.enter_context(TemporaryDirectory()))
            clusters.append(stack.enter_context(started(CLUSTERS["three"], upstream, logs, options.compiled or PACKAGES)))
        print("| Updates per second | corosyncd | Corosync | Ratio |\n|---|--:|--:|--:|")
        for label, command in UPDATES.items():
            runs = [[rate(cluster, command, options.count) for cluster in clusters] for _ in range(options.repeats)]
            print(ratio_row(label, runs), flush=True)


if __name__ == "__main__":
    command_line.run_main("bench.pacemaker.updates", main)
