"""CPU time that the daemon spends on ``corosync-cmapctl -m stats``: ``python -m bench.statistics_listing [BUILD_FOLDER]``.

It has the same requirements as ``make interop``.
"""

from __future__ import annotations

import resource
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final

from bench import command_line
from bench.monitoring import list_absent_nodes
from coroipc.caller import BlockingCaller
from corosynclab import Lab, Node
from corosynclab.node import PACKAGES

RUNS: Final = 5
CASES: Final = ((1000, 1), (0, 32))
"""The number of connections and of configured nodes in each case."""


def cpu_seconds(node: Node) -> float:
    """Return the CPU time of all threads of a node's daemon."""
    files = [file for pid in node.processes() for file in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(file.read_text().split()[0]) for file in files) / 1e9


def measure(connections: int, nodes: int, packages: Path, *, upstream: bool) -> float:
    """Return the median CPU time of one listing, in seconds."""
    with Lab(1, namespaces=True, links=2, upstream=[1] if upstream else [], packages=packages) as lab, ExitStack() as stack:
        node = lab[1]
        list_absent_nodes(lab, nodes)
        lab.start()
        for _ in range(connections):
            stack.enter_context(node.connect(BlockingCaller, "cpg", max_message_size=8192))
        costs = []
        for _ in range(RUNS):
            time.sleep(0.2)  # Let the previous snapshot expire.
            before = cpu_seconds(node)
            node.run("/usr/sbin/corosync-cmapctl", "-m", "stats")
            costs.append(cpu_seconds(node) - before)
        return median(costs)


def main() -> None:
    """Print one line per case."""
    command_line.require_lab()
    packages = Path(sys.argv[1]).resolve() if sys.argv[1:] else PACKAGES
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    for connections, nodes in CASES:
        ours, theirs = (measure(connections, nodes, packages, upstream=upstream) for upstream in (False, True))
        print(f"{connections} connections, {nodes} nodes: {ours:.3f} s, upstream {theirs:.3f} s, ratio {ours / theirs:.1f}")


if __name__ == "__main__":
    command_line.run_main("bench.statistics_listing", main)
