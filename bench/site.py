"""The nodes on which the replication benchmarks run a service, and what its calls cost there.

As in ``bench.in_flight``, each node has a core for its daemon and its application. Real-time daemons that shared their cores
would starve the applications. So there are three nodes if the machine has three cores, and otherwise two.
"""

from __future__ import annotations

import argparse
import os
import resource
import statistics
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from bench import command_line, own_cores
from bench.figures import LAN
from bench.lab import BenchLab
from bench.usage import exact_processor_time
from corosynclab import Lab
from corosynclab.node import PACKAGES
from libcmap import Cmap, Map

MOST_NODES: Final = 3


class Site:
    """A running lab. Unless it is ``pinned``, its programs may use any core."""

    def __init__(self, lab: Lab, *, pinned: bool = True) -> None:
        self.lab, self.nodes = lab, tuple(lab.nodes)
        self._all_cores = os.sched_getaffinity(0)
        self._cores = {number: {own_cores.core(number)} if pinned else self._all_cores for number in self.nodes}
        self._programs: list[subprocess.Popen[str]] = []
        for node in lab if pinned else ():
            own_cores.pin(node, node.number)

    @contextmanager
    def program(self, number: int, *command: str) -> Iterator[subprocess.Popen[str]]:
        """Run a program on a node until the block ends."""
        process = self.lab[number].popen("taskset", "--cpu-list", ",".join(map(str, self._cores[number])), *command)
        self._programs.append(process)
        try:
            yield process
        finally:
            self._programs.remove(process)
            process.kill()
            process.wait()

    @contextmanager
    def on(self, number: int) -> Iterator[None]:
        """Move this thread to a node's network and core. The threads and programs that it starts meanwhile stay there."""
        os.sched_setaffinity(0, self._cores[number])
        try:
            with self.lab[number].network():
                yield
        finally:
            os.sched_setaffinity(0, self._all_cores)

    def cpu_seconds(self) -> float:
        """Return the CPU time of the daemons, the running programs, this process and its finished children."""
        pids = [*(pid for node in self.lab for pid in node.processes()), *(program.pid for program in self._programs)]
        return exact_processor_time(pids) + time.process_time() + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    def rotations(self) -> int:
        """Return how often the token has come to node 1."""
        with self.lab[1].connect(Cmap, Map.STATS) as counters:
            count = counters.get("stats.srp.orf_token_rx")
        assert isinstance(count, int)
        return count


class Result(NamedTuple):
    """A load's rate or latency, and the cost of each call on all nodes together."""

    figure: float
    cpu_microseconds: float
    rotations: float


def median_of(results: Sequence[Result]) -> Result:
    return Result(*map(statistics.median, zip(*results, strict=True)))


class Meter:
    """Measures from its creation until ``result`` is called."""

    def __init__(self, site: Site) -> None:
        self._site, self._rotations, self._cpu_seconds = site, site.rotations(), site.cpu_seconds()

    def result(self, figure: float, calls: int) -> Result:
        cpu_seconds = self._site.cpu_seconds() - self._cpu_seconds
        return Result(figure, 1e6 * cpu_seconds / calls, (self._site.rotations() - self._rotations) / calls)


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of ``running_sites``, and those for the number and duration of the runs."""
    parser.add_argument("--build", type=Path, default=PACKAGES, metavar="FOLDER", help="another build, such as build/compiled")
    parser.add_argument(
        "--delay", type=float, default=LAN.delay_ms, metavar="MS", help=f"between two nodes, in each direction ({LAN.delay_ms})"
    )
    parser.add_argument("--seconds", type=command_line.seconds, default=1.0, help="of each load (1)")
    parser.add_argument("--repeats", type=command_line.count, default=3, help="report the medians of this many runs (3)")


@contextmanager
def running_sites(options: argparse.Namespace) -> Iterator[tuple[Site, Site]]:
    """Run a ring of corosyncd and one of Corosync, with the build and the delay that ``options`` select."""
    command_line.require_lab()
    command_line.switch_to_build(options.build)
    nodes = own_cores.nodes(MOST_NODES)
    print(f"{len(nodes)} nodes with a core each, and {options.delay} ms of delay in each direction\n")
    with ExitStack() as stack:

        def start(upstream: Sequence[int]) -> Site:
            lab = stack.enter_context(BenchLab(len(nodes), namespaces=True, upstream=upstream, totem=LAN.totem))
            if options.delay:
                own_cores.add_delay(lab, options.delay)
            lab.start()
            return Site(lab)

        yield start(()), start(nodes)
