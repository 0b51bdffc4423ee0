"""Measures the impact of one faulty node on the healthy ones: ``python -m bench.sick_node``. Needs root.

Each row is an encrypted cluster whose highest node is sick. A client on node 1 sends five small messages per second.
A stall is more than a second in which that client receives no message in a ring that has a majority.
"""

from __future__ import annotations

import argparse
import contextlib
import shutil
import signal
import subprocess
import sys
import threading
import time
import warnings
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench import conditions
from bench.sick_node_faults import LARGEST_DATAGRAM, SICKNESSES, Sickness
from coroipc.errors import CorosyncError, TimedOut
from corosyncctl.cluster.timers import FAILURE_TIMERS, LINK_TIMERS
from corosynclab import DEADLINE, Lab, LabError, Node
from corosynclab.namespaces import missing_requirements
from corosynclab.node import PACKAGES
from corosynclab.overrides import FEW_IDLE_ROTATIONS, NO_REAL_TIME
from libcpg import Cpg, Deliver, Guarantee, SafeDeliveryWarning, TotemConfiguration

DAEMONS: Final = ("corosyncd", "upstream")
FAST: Final = {**FAILURE_TIMERS, "interface": [{"linknumber": 0, **LINK_TIMERS}]}
TIMERS: Final[dict[str, dict[str, Any]]] = {"default": {}, "fast": FAST, "new": FAST}
"""``new`` is the former name of ``fast``."""
FIXED_MTU: Final = {"knet_mtu": 1400}
SEND_SECONDS: Final = 0.2
LARGE_SECONDS: Final = 10.0
STALL_SECONDS: Final = 1.0
WARM_UP_SECONDS: Final = 5.0
REJOIN_LIMIT_SECONDS: Final = 150.0
HEADER: Final = (
    "| Nodes | Sickness | Daemon | Stalls | Longest, s | Delivering | Healthy nodes dropped | Sick node evicted "
    "| Back after, s |\n|--:|---|---|--:|--:|--:|--:|--:|--:|"
)


class Figures(NamedTuple):
    """``dropped`` and ``evicted`` count the times that a healthy node and the sick one left node 1's ring.

    ``back`` is None if the sick node did not return.
    """

    stalls: Sequence[float]
    seconds: float
    dropped: int
    evicted: int
    back: float | None

    def __str__(self) -> str:
        back = f"> {REJOIN_LIMIT_SECONDS:.0f}" if self.back is None else f"{self.back:.1f}"
        delivering = 100 * (1 - sum(self.stalls) / self.seconds)
        longest = max(self.stalls, default=0)
        return f"{len(self.stalls)} | {longest:.1f} | {delivering:.1f} % | {self.dropped} | {self.evicted} | {back}"


def stalls(deliveries: Sequence[float], begins: float, ends: float) -> list[float]:
    """Return the duration of each stall between two times, including one that is still in progress."""
    moments = [begins, *(moment for moment in deliveries if begins < moment < ends), ends]
    return [later - earlier for earlier, later in pairwise(moments) if later - earlier > STALL_SECONDS]


class Probe:
    """The client on a healthy node."""

    def __init__(self, cpg: Cpg, nodes: int) -> None:
        self._cpg, self._nodes = cpg, nodes
        self._members = set(range(1, nodes + 1))
        self.deliveries: list[float] = []
        self.dropped = self.evicted = 0
        self.sends_large = False
        self.done = threading.Event()

    def ring_changed(self, members: Sequence[int]) -> None:
        """Count the nodes that have left."""
        left = self._members.difference(members)
        self.dropped += len(left - {self._nodes})
        self.evicted += self._nodes in left
        self._members = set(members)

    def run(self) -> None:
        """Send and receive until ``done`` is set. Raises CorosyncError."""
        large_due = 0.0
        while not self.done.is_set():
            due = time.monotonic() + SEND_SECONDS
            with contextlib.suppress(TimedOut):
                self._cpg.mcast(bytes(64))
                if self.sends_large and due > large_due:
                    self._cpg.mcast(bytes(LARGEST_DATAGRAM + 200), Guarantee.SAFE)
                    large_due = due + LARGE_SECONDS
            while (left := due - time.monotonic()) > 0:
                event = self._cpg.next_event(left)
                if isinstance(event, TotemConfiguration):
                    self.ring_changed(event.members)
                elif isinstance(event, Deliver) and 2 * len(self._members) > self._nodes:
                    self.deliveries.append(time.monotonic())


class Benchmark:
    """Runs the measurements. ``row`` may be called from several threads."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._starting = threading.Lock()  # Clusters that start together would starve those that already run.
        self.interrupted = threading.Event()
        self.failed = False

    def row(self, name: str, daemon: str) -> str:
        """Measure one cluster. A failure is reported on standard error."""
        sickness, options = SICKNESSES[name], self._options
        label = f"| {options.nodes} | {sickness} | {daemon} |"
        result = f"{label} failed | | | | | |"
        try:
            with contextlib.ExitStack() as stack:
                with self._starting:
                    self._sleep_until(0)
                    lab = stack.enter_context(self._lab(sickness, daemon))
                    if options.logs:
                        stack.callback(_keep_logs, lab, options.logs / f"{options.nodes}-{name}-{daemon}")
                    for node in lab:
                        node.run("ip", "link", "set", "eth0", "gso_max_segs", "1")  # Otherwise filters see whole GSO batches.
                    lab.start()
                result = f"{label} {self._measure(lab, sickness)} |"
        except (LabError, CorosyncError, subprocess.TimeoutExpired) as error:
            self.failed = True
            print(f"{name}, {daemon}: {error}", file=sys.stderr)
        return result

    def _lab(self, sickness: Sickness, daemon: str) -> Lab:
        options = self._options
        totem = TIMERS[options.timers] | (FIXED_MTU if sickness.large_messages else {})
        return Lab(
            options.nodes,
            namespaces=True,
            upstream=range(1, options.nodes + 1) if daemon == "upstream" else (),
            packages=options.build.resolve(),
            totem=totem | (FEW_IDLE_ROTATIONS if options.jobs > 1 else {}),
            system=NO_REAL_TIME if options.jobs > 1 else {},
        )

    def _measure(self, lab: Lab, sickness: Sickness) -> Figures:
        nodes, seconds = len(lab.nodes), self._options.minutes * 60
        with lab[1].connect(Cpg, timeout=DEADLINE) as cpg, ThreadPoolExecutor(1) as thread:
            cpg.join("sick-node")
            probe = Probe(cpg, nodes)
            running = thread.submit(probe.run)
            try:
                began = time.monotonic() + WARM_UP_SECONDS
                for begins, ends in sickness.outages(seconds):
                    self._sleep_until(began + begins)
                    with sickness.fault(lab, lab[nodes]):
                        probe.sends_large = sickness.large_messages
                        self._sleep_until(began + ends)
                    if running.done():
                        running.result()
                probe.sends_large = False
                dropped = probe.dropped
                back = self._rejoin((lab[1], lab[nodes]), probe, began + seconds)
            finally:
                probe.done.set()
            running.result()
        return Figures(stalls(probe.deliveries, began, began + seconds), seconds, dropped, probe.evicted, back)

    def _rejoin(self, witnesses: Sequence[Node], probe: Probe, repaired: float) -> float | None:
        """Return the seconds from the repair until the witnesses are in a ring of all nodes, or None on timeout.

        The ring must also deliver messages, because a stalled ring still lists absent members.
        """
        since = None
        while (now := time.monotonic()) < repaired + REJOIN_LIMIT_SECONDS:
            views = (node.membership() for node in witnesses)
            whole = all(view is not None and len(view.members) == self._options.nodes for view in views)
            if whole and since is not None and probe.deliveries and probe.deliveries[-1] > since + STALL_SECONDS:
                return next(moment for moment in probe.deliveries if moment > since) - repaired
            since = (since or time.monotonic()) if whole else None
            self._sleep_until(now + 0.5)
        return None

    def _sleep_until(self, moment: float) -> None:
        if self.interrupted.wait(max(0.0, moment - time.monotonic())):
            raise InterruptedError


def _keep_logs(lab: Lab, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for node in lab:
        if node.output.exists():
            shutil.copy(node.output, folder / f"node{node.number}.log")


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench.sick_node", description=__doc__)
    parser.add_argument("--nodes", type=int, default=5, help="nodes in each cluster (5)")
    parser.add_argument("--daemons", nargs="+", choices=DAEMONS, default=DAEMONS, help="(both)")
    parser.add_argument(
        "--sicknesses", nargs="+", choices=SICKNESSES, default=list(SICKNESSES), metavar="NAME", help="%(choices)s (all)"
    )
    parser.add_argument("--minutes", type=float, default=10.0, help="how long the node is sick (10)")
    parser.add_argument("--jobs", type=int, default=1, help="clusters at a time; several use corosynclab.overrides (1)")
    parser.add_argument("--timers", choices=TIMERS, default="default", help="Corosync's defaults, or the fast profile (default)")
    parser.add_argument("--build", type=Path, default=PACKAGES, metavar="FOLDER", help="the build to run (this checkout)")
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="keep the daemons' logs there")
    options = parser.parse_args()
    if not 3 <= options.nodes <= 128:
        parser.error(f"--nodes: expected 3 to 128, got {options.nodes}")
    if not 0 < options.minutes <= 24 * 60:
        parser.error(f"--minutes: expected more than 0 and at most a day, got {options.minutes:g}")
    if options.jobs < 1:
        parser.error(f"--jobs: expected at least 1, got {options.jobs}")
    if not (options.build / "corosyncd").is_dir():
        parser.error(f"--build: expected a folder that contains corosyncd, got {options.build}")
    return options


def main() -> int:
    """Print each row as it finishes. Return 0, 1 on failure, or 2 if a requirement is missing."""
    options = _parse()
    if missing := missing_requirements():
        print(f"bench.sick_node: needs {'; '.join(missing)}", file=sys.stderr)
        return 2
    facts = conditions.of_machine() | {"run": f"{options.minutes:g} minutes, {options.timers} timers, {options.jobs} jobs"}
    benchmark = Benchmark(options)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Remove the labs, as after Ctrl-C.
    warnings.simplefilter("ignore", SafeDeliveryWarning)  # Corosync delivers safe messages as agreed ones.
    print(HEADER, flush=True)
    with ThreadPoolExecutor(options.jobs) as threads:
        try:
            rows = [threads.submit(benchmark.row, name, daemon) for name in options.sicknesses for daemon in options.daemons]
            for row in as_completed(rows):
                print(row.result(), flush=True)
        except KeyboardInterrupt:
            return 130
        finally:
            benchmark.interrupted.set()
    facts["load average after"] = conditions.load_average()
    print("", *(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")
    return int(benchmark.failed)


if __name__ == "__main__":
    sys.exit(main())
