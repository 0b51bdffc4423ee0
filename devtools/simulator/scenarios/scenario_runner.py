"""Runs scenarios on a simulated cluster, and reports what every node observed.

The output lists each process's extended virtual synchrony events in order: configurations, deliveries, starts and exits.
Processes with identical events are grouped. Times and frames are omitted, because they depend on every constant and say nothing
about correctness.

| command | effect |
|---|---|
| ``cluster`` | defines the cluster, and must come first: ``nodes=1,2,3``, timeouts, network conditions |
| ``start 1 2`` | starts the given nodes (default: all) |
| ``form`` | starts all nodes and settles, reporting only the resulting configuration |
| ``send 1 a`` | sends a message labelled ``a`` from node 1; ``size=`` in bytes, ``times=`` for several (``a1``, ``a2`` …) |
| ``send-safe 1 a`` | sends a message with safe delivery |
| ``load`` | starts a random load on every node, until ``check`` |
| ``run 2s`` | advances time |
| ``settle`` | advances time until the running nodes share one configuration, or the bound of property 14 expires |
| ``heal`` | reverts all faults |
| ``check`` | heals, waits for the cluster to merge and drain, and checks every property |
| ``compare`` | runs the block's cluster and faults beside the model of Corosync; see ``comparison`` |

``devtools.simulator.scenarios.scenario_programs`` defines the client commands, which need a cluster with ``services=yes``.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from corosyncd.totem.messages.packing import QueueFull
from corosyncsim.checkers.violation import Violation
from corosyncsim.cluster import Cluster
from corosyncsim.injection.injector import Injector
from corosyncsim.model.load import FRAGMENTED_LARGEST, Programs
from corosyncsim.plan.faults import BLACK_HOLE, CLOCK, REJECT, Fault, Load, Plan
from corosyncsim.record.history import Delivered, Event, Failed, Installed, Message
from corosyncsim.record.payload import LARGEST, NODES_LIMIT, SMALLEST
from corosyncsim.record.process import Process
from corosyncsim.run import Report, evaluate, merge_bound, quiet_phase, raised_by
from devtools.simulator.defects.mutations import NAMES, changes, needs_links, needs_services
from devtools.simulator.formed import RETURN_LIMIT
from devtools.simulator.scenarios.comparison import COMPARE, NO_HARM, compare, world_of
from devtools.simulator.scenarios.scenario import (
    KIND_OF_VERB,
    BadScenario,
    Block,
    Command,
    blocks,
    fault_of,
    finite_seconds,
    load,
    plan_of,
    text_of,
)
from devtools.simulator.scenarios.scenario_programs import NamedPrograms
from devtools.simulator.search.trial import DEFAULTS, cluster_for, measure
from devtools.simulator.search.verdict import Comparison

NOTHING = "nothing"
USUAL_SIZE = 16
SETTLE_STEP = 0.02
TRIAL_SECONDS = 0.2
"""Long enough for a node's engines to read their settings."""
BURST_LIMIT = 10_000
"""The most messages of one ``send``, or of one burst of a ``load``."""
SHORTEST_PAUSE = 1e-5
"""The shortest mean time between the bursts of a load, in seconds. Each costs the simulator a step."""
VIOLATIONS_LIMIT = 5
"""Maximum number of violations printed. The report contains all of them."""


class ScenarioRunner:
    """Runs one scenario. ``report`` is set by the ``check`` command."""

    def __init__(self, sink: Callable[[str], object] | None = None, *, frames: bool = False) -> None:
        """``sink`` receives the full trace (see ``corosyncsim.record.trace``)."""
        self.report: Report | None = None
        self.harmed = False
        """Whether ``compare`` has confirmed a harm."""
        self.cluster: Cluster | None = None
        self._injector: Injector | None = None
        self._sink = sink
        self._frames = frames
        self._labels: dict[Message, str] = {}
        self._reported: dict[Process, int] = {}
        self._programs = NamedPrograms()
        self._verbs: dict[str, Callable[[Cluster, Command], list[str]]] = {
            "start": self._start,
            "form": self._form,
            "send": self._send,
            "send-safe": self._send,
            "load": self._load,
            "run": self._run,
            "settle": self._settle,
            "heal": self._heal,
            "check": self._check,
            **self._programs.verbs,
        }

    def play(self, commands: Sequence[Command]) -> list[str]:
        """Run commands, and return the nodes' new events followed by the commands' output. Raises BadScenario."""
        if any(command.verb == COMPARE for command in commands):
            return self._compare(commands)
        output: list[str] = []
        try:
            for command in commands:
                output += self._carry_out(command)
        except BadScenario:
            raise
        except Exception as error:
            output += self._end((raised_by(self._require_cluster(), error),))
        return [*self._new_events(), *output] or [NOTHING]

    def _compare(self, commands: Sequence[Command]) -> list[str]:
        world = world_of(commands)
        _check_that_it_starts(commands[0], world.plan)
        trial = cluster_for(world, DEFAULTS, world.plan.seed)
        trial.start()
        if not trial.run_until(lambda: not trial.still_apart(), RETURN_LIMIT):
            raise BadScenario(f"{commands[0]}: the nodes did not form a ring, even without the faults")
        if self._sink is not None:
            measure(world, cluster_for(world, DEFAULTS, world.plan.seed, self._sink, frames=self._frames))
        output = compare(Comparison(world))
        self.harmed |= output != [NO_HARM]
        return output

    def _carry_out(self, command: Command) -> list[str]:
        if command.verb == "cluster":
            self._make(command)
            return []
        cluster = self._require_cluster()
        if command.at is not None:
            cluster.kernel.run_until(command.at)
        if command.verb in KIND_OF_VERB:
            self._require_injector().inject(_checked_fault(command, cluster))
            return []
        if command.verb not in self._verbs:
            raise BadScenario(
                f"{command}: no such command; choose from cluster, {COMPARE}, {', '.join([*self._verbs, *KIND_OF_VERB])}"
            )
        return self._verbs[command.verb](cluster, command)

    def _require_cluster(self) -> Cluster:
        if self.cluster is None:
            raise BadScenario("a scenario must begin with a cluster command")
        return self.cluster

    def _require_injector(self) -> Injector:
        self._require_cluster()
        assert self._injector is not None
        return self._injector

    def _make(self, command: Command) -> None:
        plan, defect = plan_of(command)
        if defect and defect[0] not in NAMES:
            raise BadScenario(f"{command}: no such defect; choose from {', '.join(NAMES)}")
        if defect and needs_services(defect[0]) and plan.services is None:
            raise BadScenario(f"{command}: this defect needs a cluster with services=yes")
        if defect and needs_links(defect[0]) and plan.knet is None:
            raise BadScenario(f"{command}: this defect needs a cluster with knet links, such as links=2")
        _check_that_it_starts(command, plan)
        if plan.services and plan.services.pause < SHORTEST_PAUSE:
            raise BadScenario(f"{command}: pause must be at least {SHORTEST_PAUSE * 1000:g}ms")
        adapt, prepare = changes(defect)
        self.cluster = Cluster(plan, self._sink, adapt, frames=self._frames)
        prepare(self.cluster)
        self._injector = Injector(self.cluster)

    def _node_ids(self, cluster: Cluster, command: Command) -> tuple[int, ...]:
        node_ids = command.nodes() or tuple(cluster.nodes)
        for node_id in node_ids:
            if node_id not in cluster.nodes:
                raise BadScenario(f"{command}: no node {node_id} in the cluster of {list(cluster.nodes)}")
        return node_ids

    def _start(self, cluster: Cluster, command: Command) -> list[str]:
        command.allow(())
        for node_id in self._node_ids(cluster, command):
            cluster.nodes[node_id].start()
        return []

    def _form(self, cluster: Cluster, command: Command) -> list[str]:
        output = [*self._start(cluster, command), *self._settle(cluster, command)]
        tuple(self._new_events())
        rings = {node.configuration.ring_id: node.configuration.members for node in cluster.nodes.values() if node.configuration}
        return [f"regular {ring_id} of {' '.join(map(str, members))}" for ring_id, members in rings.items()] + output

    def _send(self, cluster: Cluster, command: Command) -> list[str]:
        command.allow(("size", "times"))
        if not command.words:
            raise BadScenario(f"{command}: send takes a node and an optional message name")
        node_id, *label = command.words
        self._node_ids(cluster, replace(command, words=(node_id,)))
        if not isinstance(cluster.programs, Programs):
            raise BadScenario(f"{command}: with services=yes, use program, join and say instead of send")
        size, times = command.option("size", int, USUAL_SIZE), command.option("times", int, 1)
        if not SMALLEST <= size <= LARGEST:
            raise BadScenario(f"{command}: size must be {SMALLEST} to {LARGEST} bytes")
        if not 1 <= times <= BURST_LIMIT:
            raise BadScenario(f"{command}: times must be 1 to {BURST_LIMIT}")
        _check_senders(command, [int(node_id)])
        for count in range(1, times + 1):
            cluster.kernel.run_until(cluster.kernel.now)  # Run due actions first, as between two commands.
            try:
                message = cluster.programs.submit(int(node_id), size, safe=command.verb == "send-safe")
            except QueueFull as error:
                raise BadScenario(f"{command}: the node cannot queue that much: {error}") from error
            if message is None:
                return [f"node {node_id} cannot send: it is not running"]
            name = label[0] if label else f"m{len(self._labels) + 1}"
            self._labels[message] = f"{name}{count}" if label and times > 1 else name
        return []

    def _load(self, cluster: Cluster, command: Command) -> list[str]:
        if isinstance(cluster.programs, Programs):
            _check_senders(command, cluster.nodes)
            cluster.programs.start(_checked_load(command))
        else:
            cluster.programs.start()  # The cluster's options define the load.
        return []

    def _run(self, cluster: Cluster, command: Command) -> list[str]:
        command.allow(())
        if len(command.words) != 1:
            raise BadScenario(f"{command}: run takes one duration, as in run 2s")
        try:
            length = finite_seconds(command.words[0])
        except ValueError as error:
            raise BadScenario(f"{command}: {error}") from error
        cluster.kernel.run_until(cluster.kernel.now + length)
        return []

    def _settle(self, cluster: Cluster, command: Command) -> list[str]:
        command.allow(())
        end = cluster.kernel.now + merge_bound(cluster)
        while cluster.still_apart() and cluster.kernel.now < end:
            cluster.kernel.run_until(cluster.kernel.now + SETTLE_STEP)
        # The representative becomes operational one rotation before the last node, and messages in flight need time too.
        cluster.kernel.run_until(cluster.kernel.now + cluster.parameters.token_retransmit)
        return [f"still apart: {reason}" for reason in cluster.still_apart()]

    def _heal(self, cluster: Cluster, command: Command) -> list[str]:
        command.allow(())
        self._require_injector().heal()
        return []

    def _check(self, cluster: Cluster, command: Command) -> list[str]:
        command.allow(())
        cluster.programs.stop()
        self._require_injector().end()
        cluster.recorder.note("phase", "quiet")
        cluster.recorder.history.quiet = quiet_phase(cluster)
        return self._end()

    def _end(self, raised: tuple[Violation, ...] = ()) -> list[str]:
        self.report = evaluate(self._require_cluster(), self._require_injector(), raised)
        return format_violations(self.report.violations) or ["no violation"]

    # Output formatting.

    def _new_events(self) -> Iterator[str]:
        """Yield each process's events since the last call, grouping processes whose events are identical."""
        if self.cluster is None:
            return
        seen: dict[tuple[str, ...], list[str]] = {}
        for process, events in self.cluster.recorder.history.events.items():
            count = self._reported.get(process)
            lines = (*(["starts"] if count is None else []), *self._lines(events[count or 0 :]))
            self._reported[process] = len(events)
            if lines:
                seen.setdefault(lines, []).append(str(process.node_id))
        rows = [(sorted(node_ids, key=int), lines) for lines, node_ids in seen.items()]
        for node_ids, lines in sorted(rows, key=lambda item: int(item[0][0])):
            yield f"{' '.join(node_ids)}:"
            yield from (f"  {line}" for line in lines)
        heard: dict[tuple[str, ...], list[str]] = {}
        for name, lines in self._programs.new_events():
            heard.setdefault(lines, []).append(name)
        for lines, names in heard.items():
            yield f"{' '.join(names)}:"
            yield from (f"  {line}" for line in lines)

    def _lines(self, events: Sequence[Event]) -> Iterator[str]:
        delivered: list[str] = []
        for event in events:
            if isinstance(event, Delivered) and event.message in self._labels:
                delivered.append(self._labels[event.message])
            line = _configuration_or_end(event)
            if line and delivered:
                yield f"delivers {' '.join(delivered)}"
                delivered = []
            if line:
                yield line
        if delivered:
            yield f"delivers {' '.join(delivered)}"


def _checked_fault(command: Command, cluster: Cluster) -> Fault:
    """Parse a fault, and raise BadScenario if the injector could not apply it."""
    fault = fault_of(command, cluster.kernel.now, cluster.plan)
    if fault.kind == CLOCK and math.isinf(fault.duration):
        raise BadScenario(f"{command}: {command.verb} needs the length of the jump, as in for=2s")
    if fault.kind == REJECT and len(fault.nodes) != 2:
        raise BadScenario(f"{command}: {command.verb} needs two different nodes")
    if fault.kind == BLACK_HOLE and len(set(fault.nodes)) < len(fault.nodes):
        raise BadScenario(f"{command}: a node is listed twice")
    return fault


def _checked_load(command: Command) -> Load:
    given = load(command)
    if given.pause < SHORTEST_PAUSE:
        raise BadScenario(f"{command}: pause must be at least {SHORTEST_PAUSE * 1000:g}ms")
    if not 1 <= given.burst <= BURST_LIMIT:
        raise BadScenario(f"{command}: burst must be 1 to {BURST_LIMIT}")
    if max(given.large, given.answers, given.safe) > 1:
        raise BadScenario(f"{command}: large, answers and safe must be shares from 0 to 1")
    if given.large and not FRAGMENTED_LARGEST <= given.largest <= LARGEST:
        raise BadScenario(f"{command}: largest must be {FRAGMENTED_LARGEST} to {LARGEST} bytes")
    return given


def _check_senders(command: Command, node_ids: Iterable[int]) -> None:
    if max(node_ids) >= NODES_LIMIT:
        raise BadScenario(f"{command}: only nodes with an id below {NODES_LIMIT} can send")


def _check_that_it_starts(command: Command, plan: Plan) -> None:
    """Start a trial cluster, and raise BadScenario if the nodes refuse its settings. Later, that would pass for a violation."""
    try:
        trial = Cluster(plan, frames=False, checks_packets=False)
        trial.start()
        trial.run(TRIAL_SECONDS)
    except Exception as error:
        raise BadScenario(f"{command}: such a cluster cannot start: {error}") from error


def format_violations(violations: Sequence[Violation]) -> list[str]:
    """Format the first few violations, one per line, followed by a count of the rest."""
    lines = [str(violation) for violation in violations[:VIOLATIONS_LIMIT]]
    more = len(violations) - VIOLATIONS_LIMIT
    return [*lines, f"and {more} more violations"] if more > 0 else lines


def _configuration_or_end(event: Event) -> str:
    match event:
        case Installed(kind=kind, ring=ring, members=members) if members:
            return f"{kind.value} {ring} of {' '.join(map(str, members))}"
        case Failed(how=how):
            return how
    return ""


def perform(text: str, sink: Callable[[str], object] | None = None, *, frames: bool = False) -> tuple[str, ScenarioRunner]:
    """Run a scenario, and return its text with the actual output filled in, and the runner. Raises BadScenario."""
    runner = ScenarioRunner(sink, frames=frames)
    played = []
    for block in blocks(text):
        commands = block.commands()
        played.append(Block(block.lines, runner.play(commands) if commands else []))
    return text_of(played), runner
