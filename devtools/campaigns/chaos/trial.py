"""A trial: rounds of faults under load, each followed by a quiet phase in which the cluster must converge, and by checks."""

from __future__ import annotations

import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from random import Random
from typing import ClassVar, Final

from corosyncd.totem.events import RingId
from corosynclab import Lab, Node
from corosynclab.node import PACKAGES
from corosynclab.overrides import NO_REAL_TIME, SHORT_TOKEN
from corosyncsim.checkers.overlap import longest_overlap
from corosyncsim.checkers.quorum import Belief
from corosyncsim.checkers.violation import Violation
from corosyncsim.record.history import Quiet
from devtools.campaigns.chaos import checks, known_upstream_bugs
from devtools.campaigns.chaos.knet_cycles import CycleCounter
from devtools.campaigns.chaos.leaks import Ledger, left_in_shared_memory
from devtools.campaigns.chaos.plan import ISOLATION_PERIOD, draw, isolations
from devtools.campaigns.chaos.transcripts import Transcript, around, beliefs
from devtools.campaigns.chaos.workload import KINDS, Member, Workload
from devtools.campaigns.plan import Fault, Kind
from devtools.campaigns.timeline import Timeline
from devtools.lab.transcripts import compile_participant

TOTEM: Final[dict[str, dict[str, object]]] = {
    "udpu": {"transport": "udpu", **SHORT_TOKEN},
    "udp": {"transport": "udp", **SHORT_TOKEN},
    "knet": {"transport": "knet", **SHORT_TOKEN, "crypto_cipher": "aes256", "crypto_hash": "sha256"},
}
LINKS: Final = {"udpu": 1, "udp": 1, "knet": 2}
"""Links per node, by transport."""
ROUND_SECONDS: Final = 60.0
"""Duration of a round's faults, excluding the quiet phase."""
WARM_UP_SECONDS: Final = 5.0
"""Duration of the first, fault-free round, which sets the baseline for leak detection."""
QUIET_SECONDS: Final = 120.0
"""Time allowed to converge after the last fault, and then again to deliver all messages.

It is generous, so that a loaded machine passes and only a real liveness failure does not.
"""
CLEAN_UP_SECONDS: Final = 30.0
"""Time allowed for engines to remove the files of clients that have exited."""
STEP_SECONDS: Final = 0.02
EXCERPT_LINES: Final = 12
SMALL_NETMTU: Final = 1600
"""A full frame takes two knet fragments, so a cycle of fragmented messages takes 100 MB instead of 4 GB."""
CYCLE_LOSS_SECONDS: Final = 4.0
CYCLE_LIMIT_SECONDS: Final = 900.0
AGED_RING_SEQUENCE: Final = (1 << 32) - 24


@dataclass(frozen=True, slots=True)
class Plan:
    """A trial's seed, duration, number of nodes of each kind, and transport (a key of TOTEM)."""

    seed: int
    minutes: float
    corosyncd: int
    upstream: int
    transport: str
    packages: Path = PACKAGES
    """The build that the nodes run. Only this checkout's starts with aged counters."""


@dataclass(frozen=True, slots=True)
class Round:
    """The faults and the load of one round."""

    seconds: float
    faults: Sequence[Fault] = ()
    floods: Callable[[int], bool] = lambda _node: False
    """Whether a node's C client should now send as fast as it can."""
    is_done: Callable[[float], bool] = lambda _elapsed: False
    """Whether the round can end early."""


@dataclass(slots=True)
class Outcome:
    """A trial's statistics and violations."""

    rounds: int = 0
    faults: Counter[Kind] = field(default_factory=Counter)
    left_out: Counter[Kind] = field(default_factory=Counter)
    programs: int = 0
    sent: int = 0
    delivered: int = 0
    changes: int = 0
    rings: int = 0
    gave_up: int = 0
    replies: int = 0
    cycles: list[float] = field(default_factory=list)
    overlap_seconds: float = 0.0
    excused: Counter[str] = field(default_factory=Counter)
    violations: list[str] = field(default_factory=list)
    excerpts: list[str] = field(default_factory=list)
    """The events around the first violation, as seen by the affected client and by a client on another node."""
    growth: str = ""

    def report(self) -> Iterator[str]:
        faults = ", ".join(f"{count} × {kind}" for kind, count in self.faults.most_common())
        yield f"faults: {self.faults.total()} ({faults}); {self.left_out.total()} found their target down and were left out"
        messages = f"messages sent {self.sent}, delivered {self.delivered}"
        yield f"programs: {self.programs}; {messages}; membership changes told {self.changes}"
        yield f"rings: {self.rings}; longest time in which two nodes believed in quorum apart: {self.overlap_seconds:.2f} s"
        yield f"quorum replies, each checked against the executive's pauses: {self.replies}"
        if self.cycles:
            yield f"knet sequence cycles by node: {', '.join(f'{cycles:.1f}' for cycles in self.cycles)}"
        if self.gave_up:
            yield f"nodes that ended after repeated deaths of their engines: {self.gave_up}"
        yield f"largest growth of a process: {self.growth}"
        for known_bug, count in self.excused.items():
            yield f"excused at upstream nodes: {count} × {known_bug}"
        yield f"violations: {len(self.violations)}"
        yield from self.excerpts


class Watcher:
    """Records one node's quorum notifications throughout the trial."""

    def __init__(self, node: Node, path: Path) -> None:
        """Start the watcher process, which retries until the daemon is up."""
        self.node = node
        self._transcript = Transcript(path)
        self._lines: list[list[str]] = []
        self.replies: list[tuple[float, float]] = []
        """The send and reply times of each quorum poll. The trial removes those it has checked."""
        with path.open("w") as output:
            command = (sys.executable, "-m", "devtools.campaigns.chaos.watcher")
            self.process = node.popen(*command, stdout=output, stderr=subprocess.STDOUT)

    def beliefs(self, origin: float, now: float) -> list[Belief]:
        """Return all quorum states seen so far."""
        for words in self._transcript.more():
            if words[1] == "answered":
                self.replies.append((float(words[2]), float(words[0])))
            else:
                self._lines.append(words)
        return beliefs(self.node.number, self._lines, origin, now)


def _lists_statistics(node: Node) -> bool:
    """Return whether the node lists its statistics. A hang returns False, as an exception would lose the round's results."""
    try:
        return "stats.ipcs.service" in node.run("corosync-cmapctl", "-m", "stats", check=False).stdout
    except subprocess.TimeoutExpired:
        return False


class Trial:
    """Builds a lab, runs the rounds and tears the lab down."""

    client_kinds: ClassVar[tuple[str, ...]] = KINDS

    def __init__(self, plan: Plan, results: Path, say: Callable[[str], None]) -> None:
        """``results`` is the directory in which histories and logs are saved after a violation."""
        self._plan, self._results, self._say = plan, results, say
        self._corosyncd = tuple(range(1, plan.corosyncd + 1))
        self._upstream = tuple(range(plan.corosyncd + 1, plan.corosyncd + plan.upstream + 1))
        self.outcome = Outcome()
        self._ledger = Ledger()
        self._servers: set[int] = set()
        self._cycles: dict[int, CycleCounter] = {}
        self._struck: set[int] = set()
        """Nodes whose engines a fault has killed or paused."""

    def run(self) -> Outcome:
        """Run the trial. Raises LabError if the lab cannot be built."""
        plan = self._plan
        nodes, links = plan.corosyncd + plan.upstream, LINKS[plan.transport]
        totem = self._totem()
        lab = Lab(nodes, namespaces=True, links=links, upstream=self._upstream, packages=plan.packages, totem=totem)
        with ExitStack() as stack:
            stack.callback(lambda: self.outcome.violations.extend(lab.close()))
            lab.disable_offload()
            for node in lab:
                self._prepare(lab, node)
                if plan.transport == "knet":
                    self._cycles[node.number] = stack.enter_context(closing(CycleCounter(node)))
            lab.start()
            participant = compile_participant(lab.folder)
            watchers = [Watcher(node, lab.folder / f"watcher-{node.number}") for node in lab.nodes.values()]
            self._origin = time.monotonic()
            for number, planned in enumerate(self._rounds(lab)):
                self._round(lab, number, planned, participant, watchers)
                self.outcome.rounds += 1
                if self.outcome.violations:
                    break
            self.outcome.cycles = [counter.cycles for counter in self._cycles.values()]
            if not self.outcome.violations:
                self._stop(lab)
            self.outcome.growth = self._ledger.largest_growth()
            if self.outcome.violations:
                shutil.copytree(lab.folder, self._results, ignore=shutil.ignore_patterns("run"), dirs_exist_ok=True)
        return self.outcome

    def _totem(self) -> dict[str, object]:
        small_frames = self._plan.transport == "knet" and self._plan.seed % 2 == 0
        return TOTEM[self._plan.transport] | ({"netmtu": SMALL_NETMTU} if small_frames else {})

    def _prepare(self, lab: Lab, node: Node) -> None:
        (node.state / f"ringid_{node.number}").write_bytes(AGED_RING_SEQUENCE.to_bytes(8, sys.byteorder))
        if node.upstream:
            lab.configure(node, system=NO_REAL_TIME)
        elif self._plan.packages == PACKAGES:
            command = [sys.executable, "-m", "devtools.campaigns.chaos.aged_daemon", "-c", str(node.file)]
            node.command = lambda *options: [*command, *options]

    def _rounds(self, lab: Lab) -> Iterator[Round]:
        """Each round is run and checked before the next one is requested."""
        plan = self._plan
        yield Round(WARM_UP_SECONDS)
        faults = isolations(plan.seed, self._corosyncd or self._upstream)
        yield Round(len(faults) * ISOLATION_PERIOD, faults)
        if self._cycles:
            yield from self._cycle_after_loss(lab)
        for number, seconds in enumerate(self._round_lengths(), 1):
            yield Round(seconds, draw(plan.seed, number, self._corosyncd, self._upstream, seconds, LINKS[plan.transport]))

    def _round_lengths(self) -> Iterator[float]:
        ends = time.monotonic() + self._plan.minutes * 60
        while (left := ends - time.monotonic()) > 0:
            yield min(ROUND_SECONDS, max(WARM_UP_SECONDS, left))

    def _cycle_after_loss(self, lab: Lab) -> Iterator[Round]:
        """Lose packets, then continue without faults until node 1 has reused every knet sequence number."""
        counter = self._cycles[1]
        target = counter.cycles + 1

        def is_done(elapsed: float) -> bool:
            nonlocal target
            if elapsed < CYCLE_LOSS_SECONDS + 1:
                target = counter.cycles + 1
            return counter.cycles >= target

        # With large frames it is mostly tokens that advance the sequence, and a flood would slow them down.
        flooding = {1} if "netmtu" in self._totem() else set()
        loss = Fault(0.0, Kind.LOSS, tuple(lab.nodes), CYCLE_LOSS_SECONDS, 10)
        yield Round(CYCLE_LIMIT_SECONDS, [loss], lambda node: node in flooding, is_done)
        if counter.cycles < target:
            self.outcome.violations.append(f"node 1 did not complete a knet sequence cycle in {CYCLE_LIMIT_SECONDS:.0f} s")

    def _round(self, lab: Lab, number: int, planned: Round, participant: Path, watchers: Sequence[Watcher]) -> None:
        folder = lab.folder / f"round-{number}"
        folder.mkdir()
        origin = time.monotonic()
        random = Random(f"{self._plan.seed}/{number}/load")
        workload = Workload(list(lab), f"chaos-{number}", participant, folder, random, origin, self.client_kinds)
        timeline = Timeline(lab, self._corosyncd, origin, workload.strike)
        timeline.schedule(planned.faults)
        while timeline.now < planned.seconds and not planned.is_done(timeline.now):
            timeline.step()
            for counter in self._cycles.values():
                counter.sample()
            workload.flooding = set(filter(planned.floods, lab.nodes))
            workload.attend(time.monotonic(), sending=True)
            time.sleep(STEP_SECONDS)
        timeline.note("quiet")
        timeline.recover()
        quiet = self._quiet(workload, timeline, watchers)
        self._judge(number, workload, timeline, watchers, quiet)
        workload.end()
        self._servers |= timeline.servers
        if not self.outcome.violations:
            self._look_for_leaks(lab)
        (folder / "faults").write_text("\n".join(timeline.notes) + "\n")
        self._account(workload, timeline)
        self._say(f"round {number}: {self._summary(workload, timeline)}")
        if not self.outcome.violations:
            shutil.rmtree(folder)

    # Quiet phase

    def _quiet(self, workload: Workload, timeline: Timeline, watchers: Sequence[Watcher]) -> Quiet:
        """Wait until all nodes are in one ring and all clients in one group view, then until all messages are delivered."""
        began = timeline.now

        def wait(probe: Callable[[], bool], sending: bool) -> float | None:
            deadline = timeline.now + QUIET_SECONDS
            while timeline.now < deadline:
                timeline.step()
                workload.attend(time.monotonic(), sending)
                if probe():
                    return timeline.now
                time.sleep(STEP_SECONDS)
            return None

        one_at = wait(lambda: not self._apart(workload, timeline, watchers), sending=False)
        apart = tuple(self._apart(workload, timeline, watchers)) if one_at is None else ()
        spoken_on: dict[Member, RingId | None] = {}

        def heard() -> bool:
            """Return whether every client has received every client's final message.

            The current ring may already have lost its token to the last faults, and messages begun on an earlier ring need not
            reach all members. A client therefore sends another final message after each ring change.
            """
            for member in workload.live():
                said = member in spoken_on and spoken_on[member] == member.ring_id
                if member.own_delivered and not member.expected_end and not said:
                    spoken_on[member] = member.ring_id
                    member.send(1, 100)
            return not checks.undelivered(workload.all)

        drained_at = wait(heard, sending=False) if one_at is not None else None
        missing = checks.undelivered(workload.all) if one_at is not None and drained_at is None else ()
        return Quiet(began, began + QUIET_SECONDS, one_at, timeline.now, drained_at, missing, apart)

    def _apart(self, workload: Workload, timeline: Timeline, watchers: Sequence[Watcher]) -> list[str]:
        """Return the reasons why the cluster has not yet converged."""
        apart = [] if timeline.all_run() else ["not all daemons run"]
        views = {}
        for watcher in watchers:
            told = watcher.beliefs(0.0, time.monotonic())
            current = told[-1] if told else None
            if current is None or current.ends < time.monotonic() - 1 or not current.quorate:
                apart.append(f"node {watcher.node.number} has no quorum")
            else:
                views[current.ring_id, current.members] = watcher.node.number
        if len(views) > 1 or any(len(members) != len(watchers) for _, members in views):
            apart.append(f"rings {sorted((number, tuple(sorted(members))) for (_, members), number in views.items())}")
        live = workload.live()
        everybody = frozenset(member.program.address for member in live)
        if len(live) != len(watchers) * len(self.client_kinds):
            apart.append(f"{len(live)} programs live")
        for member in live:
            if member.members != everybody:
                apart.append(f"{member} sees the members {sorted(map(tuple, member.members))}")
        return apart

    # Checks

    def _judge(self, number: int, workload: Workload, timeline: Timeline, watchers: Sequence[Watcher], quiet: Quiet) -> None:
        now = time.monotonic()
        told = [belief for watcher in watchers for belief in watcher.beliefs(self._origin, now - self._origin)]
        self.outcome.overlap_seconds = longest_overlap(told)
        self.outcome.rings = len({belief.ring_id for belief in told})
        found = [*timeline.complaints, *workload.complaints()]
        self._struck |= timeline.struck.keys()
        for watcher in watchers:
            node = watcher.node
            replies = [(asked - self._origin, seen - self._origin) for asked, seen in watcher.replies]
            watcher.replies.clear()
            if not node.upstream:
                self.outcome.replies += len(replies)
                for paused, stopped, continued in timeline.pauses:
                    # An engine that was stopped too reads the executive's last frames late.
                    if paused == node.number and paused not in timeline.struck:
                        found += checks.stale_replies(paused, replies, stopped - self._origin, continued - self._origin)
                if not _lists_statistics(node):
                    found.append(f"the statistics of node {node.number} cannot be listed")
                if node.number not in self._struck and node.logged("has died"):
                    found.append(f"an engine of node {node.number} died without an injected fault")
        for violation in checks.of_programs(workload.all, quiet):
            self._enter(number, violation, workload.all)
        for violation in checks.of_nodes(told, self._plan.corosyncd + self._plan.upstream):
            self.outcome.violations.append(f"round {number}: {violation}")
        self.outcome.violations += [f"round {number}: {complaint}" for complaint in found]
        for node_number in self._corosyncd:
            log = watchers[node_number - 1].node.folder / "log"
            for path in sorted(log.iterdir()):
                if "Traceback" in path.read_text(errors="replace"):
                    self.outcome.violations.append(f"round {number}: an exception in {path.name} of node {node_number}")

    def _enter(self, number: int, violation: Violation, members: Sequence[Member]) -> None:
        known_bug = known_upstream_bugs.find(violation, members, self._upstream)
        if known_bug is not None:
            self.outcome.excused[known_bug] += 1
            return
        at = ""
        if 1 <= violation.node_id <= len(members):
            observer = members[violation.node_id - 1]
            at = f" [{observer}]"
            if not self.outcome.excerpts:
                others = (member for member in members if member.node is not observer.node and member.ended_at is None)
                for member in (observer, *islice(others, 1)):
                    self.outcome.excerpts += [f"{member} was told:", *around(member.program, violation.time, EXCERPT_LINES)]
        self.outcome.violations.append(f"round {number}: {violation}{at}")

    def _look_for_leaks(self, lab: Lab) -> None:
        for number in self._corosyncd:
            self.outcome.violations += self._ledger.look(lab[number])
        self._servers |= {life.pid for life in self._ledger.first}
        living = {pid for number in self._corosyncd for pid in lab[number].processes()}
        self._complain_of_shared_memory(lab, living, self._servers - living)

    def _complain_of_shared_memory(self, lab: Lab, living: set[int], ended: set[int]) -> None:
        deadline = time.monotonic() + CLEAN_UP_SECONDS
        while (left := lab.own_files(left_in_shared_memory(living, ended))) and time.monotonic() < deadline:
            time.sleep(STEP_SECONDS)
        self.outcome.violations += [f"left in /dev/shm: {name}" for name in left]

    def _stop(self, lab: Lab) -> None:
        """Shut down the corosyncd nodes, and check that they exit cleanly and leave nothing in /dev/shm."""
        for number in self._corosyncd:
            if (status := lab[number].stop()) != 0:
                self.outcome.violations.append(f"node {number} ended with status {status} when it was stopped")
        self._complain_of_shared_memory(lab, set(), self._servers)

    # Statistics

    def _account(self, workload: Workload, timeline: Timeline) -> None:
        outcome = self.outcome
        outcome.faults += timeline.done
        outcome.left_out += timeline.left_out
        outcome.gave_up += timeline.gave_up
        outcome.programs += len(workload.all)
        outcome.sent += sum(len(member.program.sizes) for member in workload.all)
        outcome.delivered += sum(
            type(told).__name__ == "DeliveredMessage" for member in workload.all for told in member.program.told
        )
        outcome.changes += sum(type(told).__name__ == "Changed" for member in workload.all for told in member.program.told)

    def _summary(self, workload: Workload, timeline: Timeline) -> str:
        sent = sum(len(member.program.sizes) for member in workload.all)
        faults = timeline.done.total()
        verdict = f"{len(self.outcome.violations)} violations" if self.outcome.violations else "good"
        return f"{timeline.now:.0f} s, {faults} faults, {len(workload.all)} programs, {sent} messages sent, {verdict}"
