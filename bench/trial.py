"""One trial: starts daemons of one kind in network namespaces, and takes all measurements."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from bench import own_cores
from bench.figures import COMPILED, OWN_CORES, PURE, UPSTREAM, Window
from bench.lab import BenchLab
from bench.programs import SOURCES, BenchError, Client, Programs
from bench.usage import processor_share, processor_time, proportional_set_size
from corosynclab import DEADLINE, Lab
from corosynclab.node import PACKAGES

SENDER: Final = 1
WITNESSES: Final = (2, 3)
NODES: Final = (SENDER, *WITNESSES)
SMALL: Final = 64
MEDIUM: Final = 1000
BULK: Final = 1_000_000
"""Message sizes in bytes."""
IDLE_PAUSE_MS: Final = 150


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of a run. With ``together``, the clusters of all sides run at the same time, but only one is under load."""

    sides: tuple[str, ...]
    compiled: Path
    """Where the compiled corosyncd is installed."""
    windows: tuple[Window, ...]
    repeats: int
    together: bool
    sched_rr: str
    load_seconds: float
    idle_seconds: float
    round_trips: int
    libraries: Path | None = None
    """Another checkout, whose client libraries are measured too."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """A ring that has been started."""

    side: str
    window: Window
    lab: Lab

    def wait_formed(self) -> None:
        """Wait until all nodes are members of one ring. Raises LabError on timeout, or if the wrong build is running."""
        self.lab.wait_ring(tuple(self.lab.nodes))
        kind = {PURE: "corosyncd runs as pure Python", COMPILED: "corosyncd runs compiled"}.get(self.side, "")
        for node in self.lab:
            node.wait_logged(kind)
            if self.window.own_cores:
                own_cores.pin(node, 1 if self.window.spare_core else node.number)

    def client(self, number: int, output: Path, *command: str | Path) -> Client:
        """Start a client where its node runs."""
        place = 2 if self.window.spare_core else number
        pinned = ("taskset", "--cpu-list", str(own_cores.core(place))) if self.window.own_cores else ()
        return Client(self.lab[number], output, *pinned, *command)

    def daemon(self, number: int) -> frozenset[int]:
        """Return the pids of a node's daemon processes."""
        return frozenset(self.lab[number].processes())

    def realtime(self) -> frozenset[bool]:
        """Return whether the nodes' main processes have real-time priority, as a set that holds both values if they differ."""
        mains = [node.process for node in self.lab.nodes.values()]
        mask = ~os.SCHED_RESET_ON_FORK
        return frozenset(main is not None and os.sched_getscheduler(main.pid) & mask == os.SCHED_RR for main in mains)


@dataclass(frozen=True, slots=True)
class Measured:
    """The figures of one trial by name, and whether the daemons had real-time priority before and after the loads."""

    figures: dict[str, float]
    realtime: frozenset[bool]


def scheduling(sched_rr: str | None) -> dict[str, str]:
    """Return the ``system`` section for a mode. With ``auto``, each daemon uses its default, which is ``yes``."""
    return {"sched_rr": sched_rr} if sched_rr in ("yes", "no") else {}


@contextlib.contextmanager
def cluster(side: str, window: Window, sched_rr: str | None, packages: Path = PACKAGES) -> Iterator[Cluster]:
    """Run daemons of one kind for the duration of the context. ``packages`` is where corosyncd is installed."""
    system = scheduling(sched_rr)
    nodes = own_cores.nodes() if window.own_cores else NODES
    upstream = nodes if side == UPSTREAM else ()
    with BenchLab(len(nodes), namespaces=True, upstream=upstream, packages=packages, totem=window.totem, system=system) as lab:
        if window.delay_ms:
            own_cores.add_delay(lab, window.delay_ms)
        for node in lab:
            node.start()
        yield Cluster(side, window, lab)


def measure(ring: Cluster, programs: Programs, plan: Plan) -> Measured:
    """Take all measurements on a formed ring. Raises BenchError, LabError."""
    realtime = ring.realtime()
    ring.wait_formed()
    figures = _idle(ring, plan.idle_seconds) if ring.window is OWN_CORES else {}
    daemons = [pid for number in ring.lab.nodes for pid in ring.daemon(number)]
    before = processor_time(daemons)
    small = run_load(ring, programs, "throughput", SMALL, plan.load_seconds)
    figures["small_cpu"] = (processor_time(daemons) - before) * 1e6 / small["messages"]
    medium = run_load(ring, programs, "throughput", MEDIUM, plan.load_seconds)
    after_idle = run_load(ring, programs, "latency", SMALL, plan.round_trips, str(IDLE_PAUSE_MS), str(plan.load_seconds))
    bulk = run_load(ring, programs, "throughput", BULK, plan.load_seconds)
    round_trip = run_load(ring, programs, "latency", SMALL, plan.round_trips)
    figures |= {
        "small_rate": small["per_second"],
        "medium_rate": medium["per_second"],
        "after_idle_p50": after_idle["p50_us"],
        "bulk_rate": bulk["megabytes_per_second"],
        "round_trip_p50": round_trip["p50_us"],
        "round_trip_p99": round_trip["p99_us"],
    }
    if ring.window is OWN_CORES:
        figures["python_rate"] = run_python(ring, programs, plan.load_seconds, PACKAGES)
        figures["python_bulk_rate"] = run_python(ring, programs, plan.load_seconds, PACKAGES, "bulk")
        if plan.libraries is not None:
            figures["other_python_rate"] = run_python(ring, programs, plan.load_seconds, plan.libraries)
        figures["all_rate"] = run_all_senders(ring, programs, SMALL, plan.load_seconds)["per_second"]
        figures["safe_p50"] = run_load(ring, programs, "safe-latency", SMALL, plan.round_trips)["p50_us"]
    return Measured(figures, realtime | ring.realtime())


def run_load(ring: Cluster, programs: Programs, mode: str, size: int, amount: float, *pacing: str) -> dict[str, Any]:
    """Run one sender and return its report, after checking that the other nodes delivered the same messages in the same order.

    ``amount`` is a duration in seconds, or the number of round trips; ``pacing`` has the client's optional arguments. The
    clients verify every message's content and counter.
    """
    ring.wait_formed()
    group = f"bench-{mode}-{size}"

    def start(number: int, *arguments: str) -> Client:
        return ring.client(number, programs.folder / f"{ring.lab.name}-{number}-{group}", programs.cpg_load, *arguments)

    roles = {WITNESSES[0]: "answer"} if mode == "request" else {}
    witnesses = {number: start(number, roles.get(number, "witness"), group) for number in ring.lab.nodes if number != SENDER}
    for witness in witnesses.values():
        witness.wait_ready()
    limit = DEADLINE + (amount if mode == "throughput" else 0)
    sent = start(SENDER, mode, group, str(size), str(amount), *pacing).result(limit)
    for number, witness in witnesses.items():
        seen = witness.result()
        different = [what for what in ("messages", "bytes", "order") if seen[what] != sent[what]]
        if different:
            raise BenchError(
                f"{ring.side}, {ring.window.title}: {mode} of {size} bytes: node {number} saw other {' and '.join(different)} "
                f"than the sender\nsender: {sent}\nnode {number}: {seen}"
            )
    return sent


def run_python(ring: Cluster, programs: Programs, seconds: float, libraries: Path, *mode: str) -> float:
    """Return the messages per second of the Python client, with the client libraries in the directory ``libraries``."""
    command = ("env", f"PYTHONPATH={libraries}", sys.executable, "-P", str(SOURCES / "python_load.py"), str(seconds), *mode)
    client = ring.client(SENDER, programs.folder / f"{ring.lab.name}-python", *command)
    return float(client.result(DEADLINE + seconds)["per_second"])


def run_all_senders(ring: Cluster, programs: Programs, size: int, seconds: float) -> dict[str, Any]:
    """Return a report of what each node delivers while all send. Raises BenchError if delivery orders differ."""
    group = f"bench-all-{size}"
    arguments = ("throughput", group, str(size), str(seconds), str(len(ring.lab.nodes)))
    clients = [
        ring.client(number, programs.folder / f"{ring.lab.name}-{number}-{group}", programs.cpg_load, *arguments)
        for number in ring.lab.nodes
    ]
    reports = [client.result(DEADLINE + seconds) for client in clients]
    if len({(report["messages"], report["order"]) for report in reports}) != 1:
        raise BenchError(f"{ring.side}, {ring.window.title}: the senders delivered different messages\n{reports}")
    return reports[0] | {"per_second": reports[0]["messages"] / max(report["seconds"] for report in reports)}


def _idle(ring: Cluster, seconds: float) -> dict[str, float]:
    """Return the highest CPU and memory usage among the nodes, before any load is applied."""
    shares = processor_share(lambda: [ring.daemon(number) for number in ring.lab.nodes], seconds)
    sizes = [proportional_set_size(ring.daemon(number)) for number in ring.lab.nodes]
    return {"idle_cpu": max(shares), "memory": max(sizes) / 1e6}
