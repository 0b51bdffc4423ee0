"""Compares the replicated dictionary with PySyncObj's.

``python -m bench.replication`` needs root and ``pip install pysyncobj``, and takes about a minute. In both systems a write is
confirmed once a majority of three processes has it in memory. PySyncObj runs with and without batching, at its leader.
"""

from __future__ import annotations

import argparse
import logging
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib.util import find_spec
from itertools import count, pairwise
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Final

from bench import command_line, own_cores
from bench.figures import LAN
from bench.lab import BenchLab
from bench.programs import MissingRequirement
from corosynclab import Lab, wait_until
from corosynclab.node import PACKAGES
from libcpg.replication import ReplicatedDictionary
from libcpg.replication.state.commands import write_command

NODES: Final = (1, 2, 3)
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
Figures = tuple[float, float, float]
"""Median latency of a single write in ms, writes per second, and CPU time per write across all processes in µs."""


def add_lab_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--build", type=Path, default=PACKAGES, metavar="FOLDER", help="another build, such as build/compiled")
    parser.add_argument(
        "--delay", type=float, default=LAN.delay_ms, metavar="MS", help=f"between two nodes, in each direction ({LAN.delay_ms})"
    )


@contextmanager
def running_lab(options: argparse.Namespace) -> Iterator[Lab]:
    """Run three daemons with the default settings, on the build and with the delay that ``options`` select."""
    command_line.require_lab()
    command_line.switch_to_build(options.build)
    with BenchLab(len(NODES), namespaces=True) as lab:
        if options.delay:
            own_cores.add_delay(lab, options.delay)
        lab.start()
        yield lab


def cpu_seconds(pids: list[int]) -> float:
    fields = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids]
    return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK")


def measure(write: Write, pids: list[int], seconds: float) -> Figures:
    done: SimpleQueue[bool] = SimpleQueue()
    numbers = count()

    def run(window: int, duration: float) -> list[float]:
        """Return the times at which writes were confirmed."""
        times = [time.perf_counter()]
        for _ in range(window):
            write(KEYS[next(numbers) % len(KEYS)], done.put)
        while window:
            if not done.get(timeout=60):
                raise RuntimeError("a write was not confirmed")
            times.append(time.perf_counter())
            if times[-1] < times[0] + duration:
                write(KEYS[next(numbers) % len(KEYS)], done.put)
            else:
                window -= 1
        return times

    latency = statistics.median(after - before for before, after in pairwise(run(1, seconds / 3)))
    used = cpu_seconds(pids)
    times = run(WINDOW, seconds)
    writes = len(times) - 1
    return 1000 * latency, writes / (times[-1] - times[0]), 1e6 * (cpu_seconds(pids) - used) / writes


def read_line(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    return str(process.stdout.readline().strip())


@contextmanager
def other_replicas(lab: Lab, group: str, node: int, folder: Path | None) -> Iterator[dict[int, subprocess.Popen[str]]]:
    """Run the replicas of all nodes but one in other processes."""
    extra = [f"--directory={folder}"] if folder else []
    with ExitStack() as stack:
        others = {number: lab[number].popen(*MODULE, "--replica", group, *extra) for number in NODES if number != node}
        for process in others.values():
            stack.callback(process.wait)
            stack.callback(process.kill)
        yield others


@contextmanager
def dictionary(
    lab: Lab, group: str, node: int, folder: Path | None = None
) -> Iterator[tuple[ReplicatedDictionary, dict[int, subprocess.Popen[str]]]]:
    """Run one replica here and two in other processes. Node 1 normally leads."""
    with (
        other_replicas(lab, group, node, folder) as others,
        lab[node].network(),
        lab[node].connect(ReplicatedDictionary, group, NODES, create=True, state_directory=folder) as replica,
    ):
        replica.wait_ready(60)
        for process in others.values():
            read_line(process)
        yield replica, others


def measure_dictionary(lab: Lab, node: int, seconds: float, folder: Path | None = None) -> tuple[float, ...]:
    def write(key: str, done: Callable[[bool], None]) -> None:
        replica.submit_with_callback(write_command(key, VALUE), lambda outcome: done(isinstance(outcome, bytes)))

    for _ in range(5):  # A second election can go to a replica whose disk is ahead.
        with dictionary(lab, os.urandom(8).hex(), node, folder) as (replica, others):
            if replica.status.leader == 1:
                daemons = [pid for each in lab for pid in each.processes()]
                return measure(write, [os.getpid(), *(process.pid for process in others.values()), *daemons], seconds)
    raise RuntimeError("node 1 did not become the leader")


def run_replica(group: str, directory: str | None) -> None:
    with ReplicatedDictionary(group, NODES, state_directory=directory) as replica:
        size = replica.read(lambda state: len(state.data), timeout=120)
        print(size, flush=True)
        sys.stdin.read()


def start_pysyncobj(addresses: list[str], **settings: Any) -> tuple[Any, Any]:
    import pysyncobj
    from pysyncobj.batteries import ReplDict

    data = ReplDict()
    configuration = pysyncobj.SyncObjConf(connectionTimeout=30, connectionRetryTime=0.1, **settings)
    return pysyncobj.SyncObj(addresses[0], addresses[1:], configuration, consumers=[data]), data


def measure_pysyncobj(lab: Lab, variant: str, seconds: float) -> Figures:
    port = next(_PORTS)
    addresses = [f"{lab.network.addresses(number)[0]}:{port}" for number in NODES]
    with ExitStack() as stack:
        followers = []
        for position in (1, 2):
            follower = lab[NODES[position]].popen(*MODULE, "--follower", variant, *addresses[position:], *addresses[:position])
            stack.callback(follower.wait)
            stack.callback(follower.kill)
            read_line(follower)
            followers.append(follower)
        stack.enter_context(lab[NODES[0]].network())
        node, data = start_pysyncobj(addresses, **PYSYNCOBJ[variant])
        stack.callback(node.destroy_synchronous)
        wait_until(lambda: node.isReady() and node._isLeader(), "a leader of PySyncObj")

        def write(key: str, done: Callable[[bool], None]) -> None:
            data.set(key, VALUE, callback=lambda _, error: done(error == 0))

        return measure(write, [os.getpid(), *(process.pid for process in followers)], seconds)


def run_follower(variant: str, *addresses: str) -> None:
    """Run a PySyncObj follower, with an election timeout long enough that the measuring process becomes the leader."""
    node, _ = start_pysyncobj(list(addresses), raftMinTimeout=20, raftMaxTimeout=25, **PYSYNCOBJ[variant])
    print("ready", flush=True)
    sys.stdin.read()
    node.destroy()


def compare(options: argparse.Namespace) -> None:
    with running_lab(options) as lab:
        systems = {
            "libcpg.replication, at the leader": partial(measure_dictionary, lab, 1),
            "libcpg.replication, at a follower": partial(measure_dictionary, lab, 2),
        } | {f"PySyncObj, {variant}": partial(measure_pysyncobj, lab, variant) for variant in PYSYNCOBJ}
        rounds = [[system(options.seconds) for system in systems.values()] for _ in range(options.repeats)]
        print(f"| | one write, median | writes/s, {WINDOW} in flight | CPU time per write |\n|---|--:|--:|--:|")
        for name, samples in zip(systems, zip(*rounds, strict=True), strict=True):
            latency, rate, cpu = map(statistics.median, zip(*samples, strict=True))
            print(f"| {name} | {latency:.2f} ms | {rate:,.0f} | {cpu:.0f} µs |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.replication", description=(__doc__ or "").splitlines()[0])
    add_lab_options(parser)
    parser.add_argument("--seconds", type=float, default=2.0, help="of each load (2)")
    parser.add_argument("--repeats", type=int, default=3, help="report the medians of this many runs (3)")
    parser.add_argument("--replica", help=argparse.SUPPRESS)
    parser.add_argument("--directory", help=argparse.SUPPRESS)
    parser.add_argument("--follower", nargs=1 + len(NODES), help=argparse.SUPPRESS)
    options = parser.parse_args()
    logging.disable()  # Without batching, PySyncObj logs each truncation of its log.
    if options.replica:
        run_replica(options.replica, options.directory)
    elif options.follower:
        run_follower(*options.follower)
    elif find_spec("pysyncobj") is None:
        raise MissingRequirement("this needs the Python package pysyncobj.")
    else:
        compare(options)


if __name__ == "__main__":
    command_line.run_main("bench.replication", main)
