"""Applies and reverts the faults of ``corosynclab`` on a plan's schedule, and detects unexpected daemon exits."""

from __future__ import annotations

import heapq
import itertools
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from corosynclab import DEADLINE, Lab, faults
from corosynclab.faults import ActiveFault
from devtools.campaigns.plan import Fault, Kind

GAVE_UP: Final = 15
"""Exit status of a daemon that shuts down after repeated engine deaths."""
DEATHS_SECONDS: Final = 75.0
"""For this long after an engine fault, the daemon may exit with GAVE_UP.

Three deaths in a minute cause that, and on a loaded machine the supervisor may also kill a restarted engine that is not ready in
time.
"""
READY_SECONDS: Final = 20.0
"""For this long after its start, a daemon may die of SIGTERM, because it may not have installed its signal handlers yet."""
RESTART_AFTER_END_SECONDS: Final = 1.0
STARVED_WAITS: Final = (1.0, *[0.25] * 12)
"""The cycle of a starved node's waits for a CPU, as fractions of the longest."""
STARVED_SLICE_SECONDS: Final = 0.03
"""How long a starved node runs between two waits."""
DEVICE_PID: Final = "/run/corosync-qdevice/corosync-qdevice.pid"
DELEGATED: Final = frozenset({
    Kind.KILL_PROGRAM, Kind.PAUSE_PROGRAM, Kind.END_PROGRAM, Kind.STREAM, Kind.CUT_DEVICE, Kind.BLACKHOLE_OUTBOUND,
    Kind.MUTE_FRAMES, Kind.STORM, Kind.FORCE_GATHER, Kind.ROTATE_KEY, Kind.WRONG_LIST, Kind.OVERLOAD, Kind.NEWCOMER,
    Kind.SHALLOW_QUEUE, Kind.POLICER,
})  # fmt: skip
"""The faults that the campaign applies itself, as most depend on its clients or its configuration."""


class Timeline:
    """Applies a round's faults and restarts the daemons. ``notes`` is a human-readable record."""

    def __init__(
        self, lab: Lab, corosyncd: Sequence[int], origin: float, clients: Callable[[Fault], ActiveFault | None] = lambda _: None
    ) -> None:
        """``origin`` is the plan's time zero on the monotonic clock. ``clients`` applies the ``DELEGATED`` faults."""
        self._lab, self._corosyncd, self._origin, self._clients = lab, frozenset(corosyncd), origin, clients
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._count = itertools.count()
        self._active: dict[ActiveFault, Fault] = {}
        self._down: set[int] = set()
        self._stopping: dict[int, float] = {}
        """The nodes that are shutting down, with the time of the request."""
        self.started: dict[int, float] = {}
        """When a node was last started."""
        self._paused: dict[int, float] = {}
        self.pauses: list[tuple[int, float, float]] = []
        """Executives that were stopped and continued: the node, and both times on the monotonic clock."""
        self.struck: dict[int, float] = {}
        """The time of each node's last engine fault."""
        self.done: Counter[Kind] = Counter()
        self.left_out: Counter[Kind] = Counter()
        self.gave_up = 0
        self.notes: list[str] = []
        self.complaints: list[str] = []
        self.servers: set[int] = set()
        """The pids of corosyncd processes that may have been killed, for the /dev/shm leak check."""

    def schedule(self, planned: Sequence[Fault]) -> None:
        """Schedule a round's faults."""
        for fault in planned:
            self._at(fault.at, partial(self._strike, fault))

    def _at(self, at: float, action: Callable[[], None]) -> None:
        heapq.heappush(self._due, (at, next(self._count), action))

    def _later(self, seconds: float, action: Callable[[], None]) -> None:
        self._at(self.now + seconds, action)

    @property
    def now(self) -> float:
        """Seconds since the round began."""
        return time.monotonic() - self._origin

    def note(self, text: str) -> None:
        """Add a line to the timeline."""
        self.notes.append(f"{self.now:9.3f} {text}")

    def step(self) -> None:
        """Run the actions that are due, and handle daemons that have exited."""
        while self._due and self._due[0][0] <= self.now:
            heapq.heappop(self._due)[2]()
        for number, node in self._lab.nodes.items():
            if node.process is not None and node.process.poll() is not None:
                self._ended(number)
            elif self._stopping.get(number, self.now) + DEADLINE < self.now:
                self.complaints.append(f"node {number} does not stop in order")
                self._stopping.pop(number)

    def abandon(self) -> None:
        """Cancel the schedule, and revert all faults now."""
        self._due.clear()
        for active in list(self._active):
            self._revert(active)

    def recover(self) -> None:
        """Revert all faults now, and start the daemons that are down."""
        self.abandon()
        for number in self._down | self._stopping.keys():
            self._start(number)

    def is_idle(self) -> bool:
        """Return whether every fault has been injected and reverted."""
        return not self._due and self.all_run()

    def all_run(self) -> bool:
        """Return whether no daemon is known to be down or shutting down."""
        return not self._down and not self._stopping

    # Daemons

    def _runs(self, number: int) -> bool:
        process = self._lab[number].process
        return process is not None and process.poll() is None and number not in self._stopping and number not in self._paused

    def _start(self, number: int) -> None:
        """Start a daemon that is down, or wait for it to finish shutting down."""
        node = self._lab[number]
        if number in self._stopping:
            self._later(0.05, partial(self._start, number))
        elif node.process is None:
            self._down.discard(number)
            node.start()
            self.started[number] = self.now
            self.note(f"node {number} starts (pid {node.process.pid if node.process else 0})")

    def _ended(self, number: int) -> None:
        """Handle a daemon's exit, and record a complaint unless it was requested or caused by injected engine faults."""
        status = self._lab[number].wait_end()
        self._down.add(number)
        asked = self._stopping.pop(number, None) is not None
        self.note(f"node {number} has ended with status {status}")
        unready = self.now - self.started.get(number, -READY_SECONDS) < READY_SECONDS
        if asked and (status == 0 or (status == -signal.SIGTERM and unready)):
            return  # Its start is scheduled.
        if (
            number in self._corosyncd
            and self.now - self.struck.get(number, -DEATHS_SECONDS) < DEATHS_SECONDS
            and status == GAVE_UP
        ):
            self.gave_up += 1
        else:
            self.complaints.append(f"node {number} ended by itself with status {status}")
        self._later(RESTART_AFTER_END_SECONDS, lambda: self._start(number))

    # Faults

    def _strike(self, fault: Fault) -> None:
        if active := self._apply(fault):
            self.done[fault.kind] += 1
            self.note(str(fault))
            self._revert_later(active, fault)
        else:
            self.left_out[fault.kind] += 1

    def _revert_later(self, active: ActiveFault, fault: Fault) -> None:
        self._active[active] = fault
        self._later(fault.seconds, partial(self._revert, active))

    def _revert(self, active: ActiveFault) -> None:
        active.revert()
        if (fault := self._active.pop(active)).seconds:
            self.note(f"end of: {fault}")

    def _apply(self, fault: Fault) -> ActiveFault | None:
        """Return None if the fault cannot be applied, as when its target is down."""
        node = self._lab[fault.nodes[0]]
        number = node.number
        match fault.kind:
            case kind if kind in DELEGATED:
                return self._clients(fault)
            case Kind.KILL_NODE | Kind.LOSE_STATE if self._runs(number) or number in self._paused:
                self._paused.pop(number, None)
                self.servers |= node.processes().keys()
                node.kill()
                self._down.add(number)
                if fault.kind is Kind.LOSE_STATE:
                    node.run("find", node.state, "-mindepth", "1", "-delete")
                return ActiveFault(partial(self._start, number))
            case Kind.POWER_OFF if self._runs(number):
                return node.faults.power_off()
            case Kind.RESTART_NODE if self._runs(number):  # Corosync's slow exit must not add to its downtime.
                node.signal(signal.SIGTERM)
                self._stopping[number] = self.now
                return ActiveFault(partial(self._start, number))
            case Kind.PAUSE_NODE | Kind.FREEZE_NODE if self._runs(number):
                return self._pause(number, engines=fault.kind is Kind.FREEZE_NODE)
            case Kind.STARVE_NODE if self._runs(number):
                self._starve(fault, self.now + fault.seconds, itertools.cycle(STARVED_WAITS))
                return ActiveFault()
            case Kind.KILL_ENGINE | Kind.PAUSE_ENGINE | Kind.KILL_FORK_SERVER if self._runs(number):
                return self._apply_to_child(fault)
            case Kind.RELOAD if self._runs(number):
                node.popen("corosync-cfgtool", "-R")  # It blocks while the ring is down.
                return ActiveFault()
            case Kind.PAUSE_DEVICE if pid := node.run("cat", DEVICE_PID, check=False).stdout.strip():
                return faults.pause(int(pid))
        return self._apply_to_network(fault)

    def _apply_to_network(self, fault: Fault) -> ActiveFault | None:
        lab, nodes = self._lab, fault.nodes
        first = lab[nodes[0]].faults
        others = [number for number in lab.nodes if number not in nodes]
        in_force = [other.nodes for other in self._active.values() if other.kind is fault.kind]
        match fault.kind:
            case Kind.PARTITION if not in_force:
                return lab.partition(others, nodes)
            case Kind.UNPLUG if nodes not in in_force:
                return first.unplug()
            case Kind.SPLIT:
                return lab.separate(nodes, [entry["nodeid"] for entry in lab.nodelist if entry["nodeid"] in others])
            case Kind.NOT_TRANSITIVE:
                return lab.separate(nodes[:1], nodes[1:])
            case Kind.ONE_WAY | Kind.REJECT:
                return first.block(nodes[1], reject=fault.kind is Kind.REJECT)
            case Kind.REJECT_ALL:
                return ActiveFault.of(first.block(*others, reject=True), first.mute())
            case Kind.CUT_INBOUND:
                return first.block(*others)
            case Kind.CUT_OUTBOUND:
                return first.mute()
            case Kind.LOSS | Kind.CUT_LINK | Kind.LOSSY_LINK:
                return ActiveFault.of(*(lab[number].faults.drop(float(fault.detail), fault.link) for number in nodes))
            case Kind.LOSSY_NODE:
                return lab.degrade(nodes[0], float(fault.detail))
            case Kind.BLACKHOLE:
                return first.drop_large(int(fault.detail))
        return None

    def _apply_to_child(self, fault: Fault) -> ActiveFault | None:
        (number,) = fault.nodes
        roles = self._lab[number].processes()
        self.servers |= roles.keys()
        for pid, role in roles.items():
            if role == ("fork server" if fault.kind is Kind.KILL_FORK_SERVER else fault.detail):
                self.struck[number] = self.now
                return faults.pause(pid) if fault.kind is Kind.PAUSE_ENGINE else faults.kill(pid)
        return None

    def _pause(self, number: int, *, engines: bool = False) -> ActiveFault:
        node = self._lab[number]
        paused = node.faults.freeze() if engines else node.faults.pause()
        began = self._paused[number] = time.monotonic()

        def resume() -> None:
            if self._paused.get(number) == began:  # Otherwise the daemon was killed meanwhile.
                self.pauses.append((number, self._paused.pop(number), time.monotonic()))
                paused.revert()

        return ActiveFault(resume)

    def _starve(self, fault: Fault, ends: float, waits: Iterator[float]) -> None:
        """Use short pauses, because a real-time daemon would escape a CPU quota."""
        seconds = min(next(waits) * float(fault.detail), ends - self.now)
        if seconds > 0 and self._runs(fault.nodes[0]):
            self._revert_later(self._pause(fault.nodes[0]), Fault(self.now, Kind.PAUSE_NODE, fault.nodes, seconds))
            # The slice counts from the actual resumption, so that a late step cannot join two waits.
            self._later(seconds, lambda: self._later(STARVED_SLICE_SECONDS, partial(self._starve, fault, ends, waits)))
