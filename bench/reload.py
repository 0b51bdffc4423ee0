"""Measures how long a reload stalls the ring: ``python -m bench.reload --help``.

A client on node 1 sends a message every millisecond, and waits for it on the last node. Meanwhile the file is edited, and one
node or every node requests a reload, as pmxcfs does. The stall is the longest time that a message takes.
"""

from __future__ import annotations

import argparse
import statistics
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bench import command_line, conditions
from bench.programs import BenchError
from bench.report import median_and_range
from corosynclab import DEADLINE, Lab
from corosynclab.node import PACKAGES
from libcpg import ConfigurationChange, Cpg, Deliver

EDITS: Final = 7
"""Edits in one run, whose result is their median."""
PAUSE: Final = 0.001
WINDOW: Final = 0.6
"""Seconds for which messages are timed after the last request."""
FIRST: Final = 0.1
APART: Final = 0.02
"""Seconds until the first request, and between the requests of successive nodes."""


def stall(lab: Lab, sender: Cpg, receiver: Cpg, requests: int) -> float:
    """Reload from this many nodes, and return the longest latency in seconds. Raises BenchError."""
    script = 'sleep "$0"; exec corosync-cfgtool -R'
    tools = [lab[turn + 1].popen("sh", "-c", script, str(FIRST + APART * turn)) for turn in range(requests)]
    time.sleep(FIRST / 2)
    latencies, end = [], time.monotonic() + APART * requests + WINDOW
    while (sent := time.monotonic()) < end:
        sender.mcast(b"probe")
        for client in (sender, receiver):
            next(event for event in client.events(DEADLINE) if isinstance(event, Deliver))
        latencies.append(time.monotonic() - sent)
        time.sleep(PAUSE)
    if any(tool.wait(DEADLINE) for tool in tools):
        raise BenchError(f"a reload has failed\n{lab.logs()}")
    return max(latencies[1:])  # The first message wakes the ring.


def measure(size: int, packages: Path, *, upstream: bool) -> dict[int, float]:
    """Return the median stall in milliseconds, by the number of nodes that request the reload."""
    nodes = range(1, size + 1)
    with Lab(size, namespaces=True, upstream=nodes if upstream else (), packages=packages) as lab, ExitStack() as stack:
        lab.start()
        sender, receiver = (stack.enter_context(lab[number].connect(Cpg, timeout=DEADLINE)) for number in (1, size))
        for client in (sender, receiver):
            client.join("reload")
        next(event for event in receiver.events(DEADLINE) if isinstance(event, ConfigurationChange) and len(event.members) == 2)
        stalls: dict[int, list[float]] = {0: [], 1: [], size: []}
        for version, requests in enumerate([*stalls] * EDITS, 1):
            for node in lab:
                lab.configure(node, totem={"config_version": version})
            stalls[requests].append(1000 * stall(lab, sender, receiver, requests))
        return {requests: statistics.median(each) for requests, each in stalls.items()}


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(prog="bench.reload", description="Measure how long a reload stalls the ring.")
    command_line.add_comparison_options(parser)
    parser.add_argument("--nodes", type=int, choices=range(2, 33), default=3, metavar="N", help="(3)")
    options = parser.parse_args()
    command_line.require_lab()
    runs: dict[bool, list[dict[int, float]]] = {False: [], True: []}
    for _ in range(options.repeats):
        for upstream, results in runs.items():
            results.append(measure(options.nodes, options.compiled or PACKAGES, upstream=upstream))
    print("| Nodes that request a reload | corosyncd, ms | Corosync, ms |\n|--:|--:|--:|")
    for requests in runs[False][0]:
        print(f"| {requests} | {' | '.join(median_and_range([run[requests] for run in each], 1) for each in runs.values())} |")
    print("", *(f"{name}: {fact}" for name, fact in conditions.of_machine().items()), sep="\n")


if __name__ == "__main__":
    command_line.run_main("bench.reload", main)
