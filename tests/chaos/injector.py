"""Injects a plan's faults into real nodes, reverts them on schedule, and detects unexpected daemon exits."""

from __future__ import annotations

import heapq
import itertools
import os
import signal
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from corosynclab import DEADLINE, Lab
from tests.chaos.plan import Fault, Kind
from tests.chaos.workload import Member, Workload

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


class Injector:
    """Applies a round's faults and restarts the daemons. ``notes`` is a human-readable timeline."""

    def __init__(self, lab: Lab, corosyncd: Sequence[int], workload: Workload | None, origin: float) -> None:
        """``origin`` is the plan's time zero on the monotonic clock. Only client faults need a workload."""
        self._lab, self._corosyncd, self._workload, self._origin = lab, frozenset(corosyncd), workload, origin
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._count = itertools.count()
        self._down: set[int] = set()
        self._stopping: dict[int, float] = {}
        """The nodes that are shutting down, with the time of the request."""
        self.started: dict[int, float] = {}
        """When a node was last started."""
        self._paused: dict[int, float] = {}
        self.pauses: list[tuple[int, float, float]] = []
        """Executives that were stopped and continued: the node, and both times on the monotonic clock."""
        self._rules: dict[int, dict[int, Callable[[], None]]] = {}
        self._parted = False
        self._unplugged: set[int] = set()
        self.struck: dict[int, float] = {}
        """The time of each node's last engine fault."""
        self.done: Counter[Kind] = Counter()
        self.left_out: Counter[Kind] = Counter()
        self.gave_up = 0
        self.notes: list[str] = []
        self.complaints: list[str] = []
        self.servers: set[int] = set()
        """The pids of corosyncd processes that may have been killed, for the /dev/shm leak check."""

    def schedule(self, faults: Sequence[Fault]) -> None:
        """Schedule a round's faults."""
        for fault in faults:
            self._at(fault.at, lambda fault=fault: self._strike(fault))  # type: ignore[misc]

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

    def recover(self) -> None:
        """Revert all faults now, and start the daemons that are down."""
        self._due.clear()
        for number in list(self._rules):
            self._rules[number].clear()
            self._apply_rules(number)
        self._heal()
        for number in list(self._unplugged):
            self._plug(number)
        for number in list(self._paused):
            self._resume(number)
        for member in self._workload.live() if self._workload else ():
            member.signal(signal.SIGCONT)
        for pids in (self._engines_of(number) for number in self._corosyncd if self._runs(number)):
            for pid in pids:
                _signal(pid, signal.SIGCONT)
        for number in list(self._down - self._stopping.keys()):
            self._start(number)
        for number in self._stopping:  # Clearing the schedule cancelled their restart.
            self._await_end(number, 0.0)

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

    def _engines_of(self, number: int) -> list[int]:
        return list(self._lab[number].processes())

    def _start(self, number: int) -> None:
        node = self._lab[number]
        if node.process is None:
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

    def _resume(self, number: int) -> None:
        process = self._lab[number].process
        if number in self._paused and process is not None:
            self.pauses.append((number, self._paused[number], time.monotonic()))
            process.send_signal(signal.SIGCONT)
        self._paused.pop(number, None)

    # Faults

    def _strike(self, fault: Fault) -> None:
        action = self._ACTIONS[fault.kind]
        if action(self, fault):
            self.done[fault.kind] += 1
            self.note(str(fault))
        else:
            self.left_out[fault.kind] += 1

    def _kill_node(self, fault: Fault) -> bool:
        (number,) = fault.nodes
        process = self._lab[number].process
        if process is None or process.poll() is not None or number in self._stopping:
            return False
        self._paused.pop(number, None)
        self.servers |= self._lab[number].processes().keys()
        self._lab[number].kill()
        self._down.add(number)
        self._later(fault.seconds, lambda: self._start(number))
        return True

    def _restart_node(self, fault: Fault) -> bool:
        (number,) = fault.nodes
        process = self._lab[number].process
        if process is None or not self._runs(number):
            return False
        process.send_signal(signal.SIGTERM)
        self._stopping[number] = self.now
        self._await_end(number, fault.seconds)
        return True

    def _await_end(self, number: int, seconds: float) -> None:
        """Restart the node in ``seconds``, or once it has exited. Corosync's slow exit must not add to its downtime."""
        due = self.now + seconds

        def look() -> None:
            if number in self._stopping:
                self._later(0.05, look)
            elif number in self._down:
                self._at(due, lambda: self._start(number))

        look()

    def _pause_node(self, fault: Fault) -> bool:
        (number,) = fault.nodes
        process = self._lab[number].process
        if process is None or not self._runs(number):
            return False
        process.send_signal(signal.SIGSTOP)
        self._paused[number] = time.monotonic()
        self._later(fault.seconds, lambda: self._resume(number))
        return True

    def _starve_node(self, fault: Fault) -> bool:
        """Use short pauses, because a real-time daemon would escape a CPU quota."""
        ends, waits = self.now + fault.seconds, itertools.cycle(STARVED_WAITS)

        def wait() -> None:
            seconds = min(next(waits) * float(fault.detail), ends - self.now)
            if seconds > 0 and self._pause_node(replace(fault, seconds=seconds)):
                # The slice counts from the actual resumption, so that a late step cannot join two waits.
                self._later(seconds, lambda: self._later(STARVED_SLICE_SECONDS, wait))

        runs = self._runs(fault.nodes[0])
        wait()
        return runs

    def _pause_device(self, fault: Fault) -> bool:
        pid = self._lab[fault.nodes[0]].run("cat", DEVICE_PID, check=False).stdout.strip()
        if not pid:
            return False
        self._later(fault.seconds, lambda: self._continue(int(pid)))
        return _signal(int(pid), signal.SIGSTOP)

    def _process(self, fault: Fault, name: str) -> int | None:
        """Return the pid of the node's process with this name, or None if it is absent or the node is not running."""
        (number,) = fault.nodes
        if not self._runs(number):
            return None
        titles = self._lab[number].processes()
        self.servers |= titles.keys()
        return next((pid for pid, title in titles.items() if title == name), None)

    def _kill_engine(self, fault: Fault) -> bool:
        pid = self._process(fault, str(fault.detail))
        if pid is None:
            return False
        self.struck[fault.nodes[0]] = self.now
        return _signal(pid, signal.SIGKILL)

    def _pause_engine(self, fault: Fault) -> bool:
        pid = self._process(fault, str(fault.detail))
        if pid is None:
            return False
        self.struck[fault.nodes[0]] = self.now
        self._later(fault.seconds, lambda: self._continue(pid))
        return _signal(pid, signal.SIGSTOP)

    def _continue(self, pid: int) -> None:
        _signal(pid, signal.SIGCONT)

    def _kill_fork_server(self, fault: Fault) -> bool:
        pid = self._process(fault, "fork server")
        if pid is None:
            return False
        self.struck[fault.nodes[0]] = self.now
        return _signal(pid, signal.SIGKILL)

    def _partition(self, fault: Fault) -> bool:
        if self._parted:
            return False
        self._parted = True
        self._lab.partition([number for number in self._lab.nodes if number not in fault.nodes], fault.nodes)
        self._later(fault.seconds, self._heal)
        return True

    def _heal(self) -> None:
        if self._parted:
            self._lab.heal()
            self._parted = False
            self.note("healed")

    def _unplug(self, fault: Fault) -> bool:
        (number,) = fault.nodes
        if number in self._unplugged:
            return False
        self._unplugged.add(number)
        self._lab[number].faults.unplug()
        self._later(fault.seconds, lambda: self._plug(number))
        return True

    def _plug(self, number: int) -> None:
        if number in self._unplugged:
            self._unplugged.discard(number)
            self._lab[number].faults.plug()
            self.note(f"node {number} plugged in")

    def _one_way(self, fault: Fault) -> bool:
        deaf, unheard = fault.nodes
        self._rule(deaf, fault.seconds, lambda: self._lab[deaf].faults.block(unheard))
        return True

    def _not_transitive(self, fault: Fault) -> bool:
        for deaf, unheard in (fault.nodes, fault.nodes[::-1]):
            self._rule(deaf, fault.seconds, lambda deaf=deaf, unheard=unheard: self._lab[deaf].faults.block(unheard))  # type: ignore[misc]
        return True

    def _split(self, fault: Fault) -> bool:
        listed = [entry["nodeid"] for entry in self._lab.nodelist]
        rest = [number for number in self._lab.nodes if number not in fault.nodes and number in listed]
        for side, others in ((fault.nodes, rest), (rest, fault.nodes)):
            for number in side:
                self._rule(number, fault.seconds, partial(self._lab[number].faults.block, *others))
        return True

    def _reload(self, fault: Fault) -> bool:
        (number,) = fault.nodes
        if not self._runs(number):
            return False
        self._lab[number].popen("corosync-cfgtool", "-R")  # It blocks while the ring is down.
        return True

    def _reject(self, fault: Fault) -> bool:
        deaf, unheard = fault.nodes
        self._rule(deaf, fault.seconds, lambda: self._lab[deaf].faults.block(unheard, reject=True))
        return True

    def _isolate(self, fault: Fault) -> bool:
        (number,) = fault.nodes
        others = [other for other in self._lab.nodes if other != number]
        reject = fault.kind is Kind.REJECT_ALL
        if fault.kind is not Kind.CUT_OUTBOUND:
            self._rule(number, fault.seconds, partial(self._lab[number].faults.block, *others, reject=reject))
        if fault.kind is not Kind.CUT_INBOUND:
            self._rule(number, fault.seconds, self._lab[number].faults.mute)
        return True

    def _lose(self, fault: Fault) -> bool:
        for number in fault.nodes:
            self._rule(number, fault.seconds, partial(self._lab[number].faults.drop, float(fault.detail), fault.link))
        return True

    def _blackhole(self, fault: Fault) -> bool:
        (number,) = fault.nodes
        self._rule(number, fault.seconds, partial(self._drop, number, f'iifname "eth0" udp length > {fault.detail}'))
        return True

    def _lose_both_ways(self, fault: Fault) -> bool:
        """Drop packets both ways. Outbound ones are dropped by the receivers, since a local drop would fail ``sendmsg``."""
        (number,) = fault.nodes
        sources = ", ".join(self._lab.network.addresses(number))
        lost = f"ip saddr {{ {sources} }} meta l4proto udp numgen random mod 1000 < {fault.detail}"
        for other in self._lab.nodes.keys() - {number}:
            self._rule(other, fault.seconds, partial(self._drop, other, lost))
        return self._lose(fault)

    def _drop(self, number: int, match: str) -> None:
        chain = "add table inet chaos; add chain inet chaos input { type filter hook input priority 0; }"
        self._lab[number].run("nft", f"{chain}; add rule inet chaos input {match} drop")

    def _rule(self, number: int, seconds: float, rule: Callable[[], None]) -> None:
        """Apply a firewall rule on a node for ``seconds``."""
        key = next(self._count)
        self._rules.setdefault(number, {})[key] = rule
        rule()

        def undo() -> None:
            if self._rules[number].pop(key, None):
                self._apply_rules(number)
                self.note(f"a rule of node {number} is gone")

        self._later(seconds, undo)

    def _apply_rules(self, number: int) -> None:
        self._lab[number].faults.clear()
        for rule in self._rules[number].values():
            rule()

    # Client faults

    @property
    def _programs(self) -> Workload:
        assert self._workload is not None, "faults of programs need a workload"
        return self._workload

    def _member(self, fault: Fault) -> Member | None:
        member = self._programs.current.get((fault.nodes[0], str(fault.detail)))
        return member if member is not None and member.ended_at is None and not member.expected_end else None

    def _kill_program(self, fault: Fault) -> bool:
        member = self._member(fault)
        if member is not None:
            self._programs.kill(member, orderly=False)
        return member is not None

    def _end_program(self, fault: Fault) -> bool:
        member = self._member(fault)
        if member is not None:
            self._programs.kill(member, orderly=True)
        return member is not None

    def _pause_program(self, fault: Fault) -> bool:
        member = self._member(fault)
        if member is not None:
            member.signal(signal.SIGSTOP)
            self._later(fault.seconds, lambda: member.signal(signal.SIGCONT))
        return member is not None

    _ACTIONS: Final[dict[Kind, Callable[[Injector, Fault], bool]]] = {
        Kind.KILL_NODE: _kill_node,
        Kind.RESTART_NODE: _restart_node,
        Kind.PAUSE_NODE: _pause_node,
        Kind.STARVE_NODE: _starve_node,
        Kind.PAUSE_DEVICE: _pause_device,
        Kind.KILL_ENGINE: _kill_engine,
        Kind.PAUSE_ENGINE: _pause_engine,
        Kind.KILL_FORK_SERVER: _kill_fork_server,
        Kind.PARTITION: _partition,
        Kind.UNPLUG: _unplug,
        Kind.ONE_WAY: _one_way,
        Kind.NOT_TRANSITIVE: _not_transitive,
        Kind.SPLIT: _split,
        Kind.RELOAD: _reload,
        Kind.REJECT: _reject,
        Kind.REJECT_ALL: _isolate,
        Kind.CUT_INBOUND: _isolate,
        Kind.CUT_OUTBOUND: _isolate,
        Kind.LOSS: _lose,
        Kind.CUT_LINK: _lose,
        Kind.LOSSY_LINK: _lose,
        Kind.LOSSY_NODE: _lose_both_ways,
        Kind.BLACKHOLE: _blackhole,
        Kind.KILL_PROGRAM: _kill_program,
        Kind.PAUSE_PROGRAM: _pause_program,
        Kind.END_PROGRAM: _end_program,
    }


def _signal(pid: int, number: int) -> bool:
    """Send a signal; return False if the process no longer exists."""
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        return False
    return True
