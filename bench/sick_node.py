"""Measures the impact of one faulty node on the healthy ones: ``python -m bench.sick_node``. Needs root.

Each row is an encrypted cluster whose highest node is sick. A client on node 1 sends five small messages per second.
A stall is more than a second in which that client receives no message in a ring that has a majority, and "Delivering" is the
share of the run outside stalls. "Back after" is the time from the end of the last fault until a ring of all nodes delivers.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
import threading
import time
import warnings
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench import conditions
from coroipc.errors import TimedOut
from corosyncctl.cluster.timers import FAILURE_TIMERS, LINK_TIMERS
from corosynclab import DEADLINE, Lab, Node, runner
from corosynclab.faults import ActiveFault
from corosynclab.overrides import FEW_IDLE_ROTATIONS, NO_REAL_TIME
from corosynclab.workers import FORK
from libcpg import Cpg, Deliver, Guarantee, SafeDeliveryWarning, TotemConfiguration

DAEMONS: Final = ("corosyncd", "upstream")
FAST: Final = {**FAILURE_TIMERS, "interface": [{"linknumber": 0, **LINK_TIMERS}]}
TIMERS: Final[dict[str, dict[str, Any]]] = {"default": {}, "fast": FAST, "new": FAST}
"""``new`` is the former name of ``fast``."""
FIXED_MTU: Final = {"knet_mtu": 1400}
LARGEST_DATAGRAM: Final = 1000
"""The largest UDP length, in bytes, that the blackhole lets through."""
SEND_SECONDS: Final = 0.2
LARGE_SECONDS: Final = 10.0
STALL_SECONDS: Final = 1.0
WARM_UP_SECONDS: Final = 5.0
REJOIN_LIMIT_SECONDS: Final = 150.0
HEADER: Final = (
    "| Nodes | Sickness | Daemon | Stalls | Longest, s | Delivering | Healthy nodes dropped | Sick node evicted "
    "| Back after, s |\n|--:|---|---|--:|--:|--:|--:|--:|--:|"
)


@dataclass(frozen=True, slots=True)
class Sickness:
    """A fault that lasts ``down`` seconds and recurs after ``up`` seconds. By default it lasts for the whole run."""

    title: str
    fault: Callable[[Lab, int], ActiveFault]
    down: float = 0
    up: float = 0
    large_messages: bool = False
    """The load includes large safe messages, and the MTU is fixed so that path MTU discovery cannot repair the fault."""

    def outages(self, seconds: float) -> list[tuple[float, float]]:
        """Return the start and end of each outage. The last one ends with the run, so the time of repair is known."""
        if not self.down or seconds <= self.down:
            return [(0.0, seconds)]
        period = self.down + self.up
        ends = [seconds - turn * period for turn in range(int((seconds - self.down) // period) + 1)]
        return [(end - self.down, end) for end in reversed(ends)]

    def __str__(self) -> str:
        return f"{self.title}, {self.down:g} s down and {self.up:g} s up" if self.down else self.title


SICKNESSES: Final = {
    "flap-7-3": Sickness("flapping cable", lambda lab, node: lab[node].faults.unplug(), 7, 3),
    "flap-7-20": Sickness("flapping cable", lambda lab, node: lab[node].faults.unplug(), 7, 20),
    "flap-20-60": Sickness("flapping cable", lambda lab, node: lab[node].faults.unplug(), 20, 60),
    "pause-7-10": Sickness("pauses", lambda lab, node: lab[node].faults.freeze(), 7, 10),
    "pause-7-40": Sickness("pauses", lambda lab, node: lab[node].faults.freeze(), 7, 40),
    "crash-3-10": Sickness("crash loop", lambda lab, node: lab[node].faults.crash(), 3, 10),
    "blackhole": Sickness(
        "receives no large packets", lambda lab, node: lab[node].faults.drop_large(LARGEST_DATAGRAM), large_messages=True
    ),
    "loss": Sickness("60 % loss in both directions", lambda lab, node: lab.degrade(node, 600)),
    "loss-25": Sickness("25 % loss in both directions", lambda lab, node: lab.degrade(node, 250)),
    "loss-40": Sickness("40 % loss in both directions", lambda lab, node: lab.degrade(node, 400)),
    "loss-90": Sickness("90 % loss in both directions", lambda lab, node: lab.degrade(node, 900)),
    "one-peer": Sickness("one peer unreachable", lambda lab, node: lab.separate([node], [node - 1])),
}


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
    """Runs the measurements."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._starting = FORK.Lock()  # Clusters that start together would starve those that already run.

    def row(self, name: str, daemon: str, folder: Path) -> runner.Result:
        """Measure one cluster, and keep its logs."""
        sickness = SICKNESSES[name]
        with contextlib.ExitStack() as stack:
            with self._starting:
                lab = stack.enter_context(self._lab(sickness, daemon))
                stack.callback(lambda: [(folder / f"node{node.number}.log").write_text(node.written()) for node in lab])
                lab.disable_offload()
                lab.start()
            row = f"| {self._options.nodes} | {sickness} | {daemon} | {self._measure(lab, sickness)} |"
        return runner.Result(details={"row": row})

    def _lab(self, sickness: Sickness, daemon: str) -> Lab:
        options = self._options
        totem = TIMERS[options.timers] | (FIXED_MTU if sickness.large_messages else {})
        return Lab(
            options.nodes,
            namespaces=True,
            upstream=range(1, options.nodes + 1) if daemon == "upstream" else (),
            packages=options.packages,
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
                    _sleep_until(began + begins)
                    with sickness.fault(lab, nodes):
                        probe.sends_large = sickness.large_messages
                        _sleep_until(began + ends)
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
            _sleep_until(now + 0.5)
        return None


def _sleep_until(moment: float) -> None:
    time.sleep(max(0.0, moment - time.monotonic()))


def main() -> int:
    """Measure each sickness on each daemon, and print the table."""
    parser = runner.parser("bench.sick_node", __doc__, "build/sick-node")
    parser.add_argument("--nodes", type=int, default=5, help="nodes in each cluster (5)")
    parser.add_argument("--daemons", nargs="+", choices=DAEMONS, default=DAEMONS, help="(both)")
    parser.add_argument(
        "--sicknesses", nargs="+", choices=SICKNESSES, default=list(SICKNESSES), metavar="NAME", help="%(choices)s (all)"
    )
    parser.add_argument("--minutes", type=runner.minutes, default=10.0, help="how long the node is sick (10)")
    parser.add_argument("--timers", choices=TIMERS, default="default", help="Corosync's defaults, or the fast profile (default)")
    parser.add_argument("--logs", dest="output", type=Path, help="same as --output")
    runner.add_build_option(parser)
    options = parser.parse_args()
    if not 3 <= options.nodes <= 128:
        parser.error(f"--nodes: expected 3 to 128, got {options.nodes}")
    facts = {"run": f"{options.minutes:g} minutes, {options.timers} timers, {options.jobs} jobs"}

    def summarise(records: runner.Records) -> None:
        facts["load average after"] = conditions.load_average()
        print(HEADER, *(record["row"] for record in records.values() if "row" in record), "", sep="\n")
        print(*(f"{name}: {fact}" for name, fact in facts.items()), sep="\n")

    warnings.simplefilter("ignore", SafeDeliveryWarning)  # Corosync delivers safe messages as agreed ones.
    row, shared = Benchmark(options).row, runner.repeat(options, "nodes", "minutes", "timers", "jobs")
    cases = [
        runner.Case(
            f"{options.nodes}-{name}-{daemon}", f"{shared} --sicknesses {name} --daemons {daemon}", partial(row, name, daemon)
        )
        for name in options.sicknesses
        for daemon in options.daemons
    ]
    return runner.main(options, cases, summarise, prepare=lambda: facts.update(conditions.of_machine()))


if __name__ == "__main__":
    sys.exit(main())
