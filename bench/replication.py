"""Compares the replicated dictionary with PySyncObj's.

``python -m bench.replication`` needs root and ``pip install pysyncobj``, and takes about a minute. In both systems a write is
confirmed once a majority has it in memory. PySyncObj runs with and without batching, at its leader.
"""

from __future__ import annotations

import argparse
import logging
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib.util import find_spec
from itertools import count, cycle, pairwise
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Final

from bench import command_line
from bench.programs import MissingRequirement
from bench.site import Meter, Result, Site, add_options, median_of, running_sites
from corosynclab import wait_until
from libcpg.replication import ReplicatedDictionary
from libcpg.replication.state.commands import write_command

LIBRARY: Final = "`libcpg.replication`"
WINDOW: Final = 64
VALUE: Final = bytes(64)
KEYS: Final = [f"key {number}" for number in range(1000)]
PYSYNCOBJ: Final[dict[str, dict[str, Any]]] = {
    "no batching": {"appendEntriesUseBatch": False},
    "1 ms batches": {"appendEntriesPeriod": 0.001, "autoTickPeriod": 0.001},
}
"""The PySyncObj settings to measure. With the defaults, every write waits for a 100 ms timer."""
MODULE: Final = (sys.executable, "-m", "bench.replication")
_PORTS: Final = count(20_000)

Write = Callable[[str, Callable[[bool], None]], object]
"""Starts writing a key, and later calls back with whether that was confirmed."""
Figures = tuple[Result, Result]
"""For single writes, whose figure is the median latency in ms, and for WINDOW in flight, whose figure is the rate."""


def measure(site: Site, write: Write, seconds: float) -> Figures:
    done: SimpleQueue[bool] = SimpleQueue()
    keys = cycle(KEYS)

    def run(window: int, figure: Callable[[list[float]], float]) -> Result:
        """``figure`` gets the times at which the run began and writes were confirmed."""
        meter, times = Meter(site), [time.perf_counter()]
        for _ in range(window):
            write(next(keys), done.put)
        while window:
            if not done.get(timeout=60):
                raise RuntimeError("a write was not confirmed")
            times.append(time.perf_counter())
            if times[-1] < times[0] + seconds:
                write(next(keys), done.put)
            else:
                window -= 1
        return meter.result(figure(times), len(times) - 1)

    return run(1, median_interval_ms), run(WINDOW, lambda times: (len(times) - 1) / (times[-1] - times[0]))


def median_interval_ms(times: list[float]) -> float:
    return 1000 * statistics.median(after - before for before, after in pairwise(times))


def read_line(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    return str(process.stdout.readline().strip())


def replica_command(site: Site, group: str, folder: Path | None = None) -> list[str]:
    """Return the command of a replica that prints its number of keys once it has caught up."""
    return [*MODULE, *([f"--directory={folder}"] if folder else []), "--replica", group, *map(str, site.nodes)]


@contextmanager
def other_replicas(site: Site, group: str, node: int, folder: Path | None) -> Iterator[dict[int, subprocess.Popen[str]]]:
    """Run the replicas of all nodes but one in other processes."""
    with ExitStack() as stack:
        command = replica_command(site, group, folder)
        yield {number: stack.enter_context(site.program(number, *command)) for number in site.nodes if number != node}


@contextmanager
def dictionary(
    site: Site, group: str, node: int, folder: Path | None = None
) -> Iterator[tuple[ReplicatedDictionary, dict[int, subprocess.Popen[str]]]]:
    """Run one replica here and the others in other processes. Node 1 normally leads."""
    with (
        other_replicas(site, group, node, folder) as others,
        site.on(node),
        site.lab[node].connect(ReplicatedDictionary, group, site.nodes, create=True, state_directory=folder) as replica,
    ):
        replica.wait_ready(60)
        for process in others.values():
            read_line(process)
        yield replica, others


def measure_dictionary(site: Site, node: int, seconds: float, folder: Path | None = None) -> Figures:
    def write(key: str, done: Callable[[bool], None]) -> None:
        replica.submit_with_callback(write_command(key, VALUE), lambda outcome: done(isinstance(outcome, bytes)))

    for _ in range(5):  # A second election can go to a replica whose disk is ahead.
        with dictionary(site, os.urandom(8).hex(), node, folder) as (replica, _others):
            if replica.status.leader == 1:
                return measure(site, write, seconds)
    raise RuntimeError("node 1 did not become the leader")


def library_rows(ours: Site, upstream: Site) -> dict[str, Callable[..., Figures]]:
    """Return the measurements of ``libcpg.replication`` by their labels. They take the last arguments of measure_dictionary."""
    return {
        f"{LIBRARY}, at the leader": partial(measure_dictionary, ours, 1),
        f"{LIBRARY}, at a follower": partial(measure_dictionary, ours, 2),
        f"{LIBRARY} on Corosync, at the leader": partial(measure_dictionary, upstream, 1),
    }


def compare(systems: Mapping[str, Callable[[], Figures]], repeats: int) -> None:
    """Measure the systems alternately, and print a table."""
    rounds = [[system() for system in systems.values()] for _ in range(repeats)]
    print(f"| System | One write, ms | Its CPU time, ms | Rotations | Writes/s, {WINDOW} in flight | CPU time of each, µs |")
    print("|---|--:|--:|--:|--:|--:|")
    for name, samples in zip(systems, zip(*rounds, strict=True), strict=True):
        one, many = map(median_of, zip(*samples, strict=True))
        rotations = f"{one.rotations:.0f}" if name.startswith(LIBRARY) else ""
        single = f"{one.figure:.2f} | {one.cpu_microseconds / 1000:.2f} | {rotations}"
        print(f"| {name} | {single} | {many.figure:,.0f} | {many.cpu_microseconds:.0f} |")


def run_replica(directory: str | None, group: str, *nodes: str) -> None:
    with ReplicatedDictionary(group, list(map(int, nodes)), state_directory=directory) as replica:
        size = replica.read(lambda state: len(state.data), timeout=120)
        print(size, flush=True)
        sys.stdin.read()


def start_pysyncobj(addresses: list[str], **settings: Any) -> tuple[Any, Any]:
    import pysyncobj
    from pysyncobj.batteries import ReplDict

    data = ReplDict()
    configuration = pysyncobj.SyncObjConf(connectionTimeout=30, connectionRetryTime=0.1, **settings)
    return pysyncobj.SyncObj(addresses[0], addresses[1:], configuration, consumers=[data]), data


def measure_pysyncobj(site: Site, variant: str, seconds: float) -> Figures:
    port = next(_PORTS)
    addresses = [f"{site.lab.network.addresses(number)[0]}:{port}" for number in site.nodes]
    with ExitStack() as stack:
        for position, number in enumerate(site.nodes[1:], 1):
            command = *MODULE, "--follower", variant, *addresses[position:], *addresses[:position]
            read_line(stack.enter_context(site.program(number, *command)))
        stack.enter_context(site.on(1))
        node, data = start_pysyncobj(addresses, **PYSYNCOBJ[variant])
        stack.callback(node.destroy_synchronous)
        wait_until(lambda: node.isReady() and node._isLeader(), "a leader of PySyncObj")

        def write(key: str, done: Callable[[bool], None]) -> None:
            data.set(key, VALUE, callback=lambda _, error: done(error == 0))

        return measure(site, write, seconds)


def run_follower(variant: str, *addresses: str) -> None:
    """Run a PySyncObj follower, with an election timeout long enough that the measuring process becomes the leader."""
    node, _ = start_pysyncobj(list(addresses), raftMinTimeout=20, raftMaxTimeout=25, **PYSYNCOBJ[variant])
    print("ready", flush=True)
    sys.stdin.read()
    node.destroy()


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.replication", description=(__doc__ or "").splitlines()[0])
    add_options(parser)
    parser.add_argument("--replica", nargs="+", help=argparse.SUPPRESS)
    parser.add_argument("--directory", help=argparse.SUPPRESS)
    parser.add_argument("--follower", nargs="+", help=argparse.SUPPRESS)
    options = parser.parse_args()
    logging.disable()  # Without batching, PySyncObj logs each truncation of its log.
    if options.replica:
        run_replica(options.directory, *options.replica)
    elif options.follower:
        run_follower(*options.follower)
    elif find_spec("pysyncobj") is None:
        raise MissingRequirement("this needs the Python package pysyncobj.")
    else:
        with running_sites(options) as (ours, upstream):
            systems = library_rows(ours, upstream) | {
                f"PySyncObj, {it}": partial(measure_pysyncobj, ours, it) for it in PYSYNCOBJ
            }
            compare({name: partial(system, options.seconds) for name, system in systems.items()}, options.repeats)


if __name__ == "__main__":
    command_line.run_main("bench.replication", main)
