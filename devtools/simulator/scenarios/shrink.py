"""Shrinks a failing run to a short scenario that violates the same property.

The run is first converted to explicit timed steps: every start, fault and message, or with full nodes every action of a group
member. The search then removes the time after the violation, nodes, steps (by delta debugging, Zeller and Hildebrandt 2002),
network impairments and non-default options, and simplifies sizes and times. It accepts any candidate that violates the same
property, so the result may expose a different bug from the original run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, fields, replace
from itertools import count, groupby, pairwise
from typing import Final

from corosyncsim.cluster import Cluster
from corosyncsim.injection.injector import Injector
from corosyncsim.model.load import Programs
from corosyncsim.network import Conditions
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Plan
from corosyncsim.plan.options import Options
from corosyncsim.run import starts
from devtools.simulator.defects.mutations import Mutant, changes
from devtools.simulator.scenarios.scenario import (
    KIND_OF_VERB,
    Block,
    Command,
    cluster_of,
    duration,
    fault_command,
    seconds,
    text_of,
)
from devtools.simulator.scenarios.scenario_programs import steps_of, without_orphans
from devtools.simulator.scenarios.scenario_runner import USUAL_SIZE, ScenarioRunner

RUNS_LIMIT: Final = 400
"""Maximum number of candidates to try."""
ACTIONS_LIMIT: Final = 20_000_000
"""Maximum number of simulated actions across all candidates, which amounts to a few minutes."""
CALM_CONDITIONS: Final = Conditions()
USUAL_OPTIONS: Final = Options()
LONG_WAIT: Final = 0.1
"""Gaps between steps are shortened only if they exceed this many seconds."""
_MULTI_NODE_KINDS: Final = (faults.PARTITION, faults.ROLLING, *faults.PATH_KINDS)
_DETAILS: Final = ("size", "every", "burst", "direction")
"""The options that a step can do without."""
_ROUND_TO: Final = (1, 2, 3)
"""Numbers of decimal places to try when rounding a time, coarsest first."""


@dataclass(frozen=True, slots=True)
class Script:
    """A scenario of timed steps with a check at ``end`` seconds."""

    plan: Plan
    defect: Mutant | None
    steps: tuple[Command, ...]
    end: float

    def commands(self) -> list[Command]:
        """Return the complete list of commands."""
        return [cluster_of(self.plan, self.defect), *self.steps, Command("check", at=self.end)]

    def without(self, node_id: int) -> Script:
        """Return a copy without the given node and the steps that depend on it."""
        plan = replace(self.plan, node_ids=tuple(other for other in self.plan.node_ids if other != node_id))
        if (options := plan.services) is not None:
            votes = tuple(count for other, count in zip(self.plan.node_ids, options.votes, strict=False) if other != node_id)
            tie_breaker = "" if options.tie_breaker == str(node_id) else options.tie_breaker
            plan = replace(plan, services=replace(options, votes=votes, tie_breaker=tie_breaker, two_node=False))
        far = tuple(other for other in plan.conditions.far if other != node_id)
        plan = replace(plan, conditions=replace(plan.conditions, far=far))
        steps = (_without(step, str(node_id)) for step in self.steps)
        return replace(self, plan=plan).of(step for step in steps if step)

    def of(self, steps: Iterable[Command]) -> Script:
        """Return a copy with these steps, dropping those of clients that are never started."""
        return replace(self, steps=tuple(without_orphans(steps)))

    def together(self) -> list[Command]:
        """Return the commands, merging identical consecutive sends into one with ``times=``."""
        commands = []
        for command, alike in groupby(self.commands()):
            times = len(list(alike))
            if times > 1 and command.verb in ("send", "send-safe"):
                commands.append(replace(command, options={**command.options, "times": str(times)}))
            else:
                commands += [command] * times
        return commands


def _without(step: Command, node_id: str) -> Command | None:
    """Remove a node from a step. Return None if the step is meaningless without it."""
    if node_id in (peers := step.options.get("peers", "").split(",")):
        peers.remove(node_id)
        return replace(step, options={**step.options, "peers": ",".join(peers)}) if peers else None
    if node_id not in step.words:
        return step
    words = tuple(word for word in step.words if word != node_id)
    return replace(step, words=words) if words and KIND_OF_VERB.get(step.verb) in _MULTI_NODE_KINDS else None


def shrink(plan: Plan, number: int, defect: Mutant | None = None, runs_limit: int = RUNS_LIMIT) -> str | None:
    """Return the text of a short scenario that violates property ``number``, as the run of ``plan`` did.

    Return None if the explicit steps do not reproduce the violation, because it depends on randomness that they do not capture.
    ``defect`` names a deliberate defect and its node.
    """
    search = _Search(number, runs_limit)
    for script in _explicit(plan, defect):
        violated_at = search.violated_at(script)
        if violated_at is not None:
            break
    else:
        return None
    script = search.smallest(script, violated_at)
    commands = script.together()
    played = ScenarioRunner().play(commands)
    about = f"# Property {number}, found by seed {plan.seed} and shrunk in {search.runs} runs."
    return text_of([Block([about, *map(str, commands)], played)])


def _explicit(plan: Plan, defect: Mutant | None) -> Iterator[Script]:
    """Rerun the plan, and yield scripts that spell out its starts, faults and messages.

    A run with services yields two scripts: one replays only the group members' actions, and the other keeps the random workload.
    """
    adapt, prepare = changes(defect)
    cluster = Cluster(plan, adapt=adapt)
    prepare(cluster)
    injector = Injector(cluster)
    began = starts(plan)
    for node_id, time in began.items():
        cluster.kernel.at(time, cluster.nodes[node_id].start)
    cluster.programs.start()
    injector.start()
    try:
        cluster.kernel.run_until(plan.duration)
    except Exception:
        end = cluster.kernel.now  # The exception is the violation, so keep every step up to it.
    else:
        end = plan.duration
    steps = [Command("start", (str(node_id),), at=time) for node_id, time in began.items()]
    steps += [fault_command(fault, plan.conditions) for fault in plan.faults]
    script = Script(plan, defect, (), end)
    programs = cluster.programs
    if isinstance(programs, Programs):
        sent = [
            Command("send-safe" if safe else "send", (str(node_id),), {} if size == USUAL_SIZE else {"size": str(size)}, time)
            for time, node_id, size, safe in programs.submissions
        ]
        yield script.of(sorted(steps + sent, key=_moment))
    else:
        yield script.of(sorted([*steps, *steps_of(programs.services.journal.clients)], key=_moment))
        yield script.of(sorted([*steps, Command("load", at=0.0)], key=_moment))


def _moment(step: Command) -> float:
    return step.at or 0.0


class _Search:
    """Searches for a minimal script within a limited number of runs."""

    def __init__(self, number: int, runs_limit: int) -> None:
        self.runs = 0
        self._number = number
        self._limit = runs_limit
        self._actions = 0

    def _over(self) -> bool:
        return self.runs >= self._limit or self._actions >= ACTIONS_LIMIT

    def violated_at(self, script: Script) -> float | None:
        """Run a script and return the time of the first violation, or None if there is none or the budget is spent."""
        if self._over():
            return None
        self.runs += 1
        runner = ScenarioRunner()
        runner.play(script.commands())
        self._actions += runner.report.actions if runner.report else 0
        violations = runner.report.violations if runner.report else ()
        return min((violation.time for violation in violations if violation.number == self._number), default=None)

    def smallest(self, script: Script, violated_at: float) -> Script:
        """Return the smallest violating script that the search finds."""
        early = script.of(step for step in script.steps if _moment(step) <= violated_at)
        script = self._first([replace(early, end=min(script.end, violated_at))], script)
        script = self._fewer_nodes(script)
        script = self._fewest(script)
        script = self._first([replace(script, plan=replace(script.plan, conditions=CALM_CONDITIONS))], script)
        if script.plan.services:
            script = self._first([replace(script, plan=replace(script.plan, services=USUAL_OPTIONS))], script)
        for candidate in _calmer(script):
            script = self._first([replace(script, plan=candidate(script.plan))], script)
        script = self._fewer_nodes(script)
        script = self._sooner(script)
        for index in count():
            if index >= len(script.steps):
                break
            script = self._first(_plainer(script, index), script)
        script = self._first((replace(script, end=round(script.end + 0.5 * 10**-places, places)) for places in _ROUND_TO), script)
        return self._fewest(script)

    def _fewer_nodes(self, script: Script) -> Script:
        for node_id in script.plan.node_ids:
            if len(script.plan.node_ids) > 1:
                script = self._first([script.without(node_id)], script)
        return script

    def _sooner(self, script: Script) -> Script:
        """Shorten the idle gaps between steps, and before the final check."""
        moments = sorted({_moment(step) for step in script.steps} | {script.end})
        for before, moment in reversed(list(pairwise([0.0, *moments]))):
            wait = moment - before
            if wait > LONG_WAIT:
                script = self._first((_shifted(script, moment, wait - gap) for gap in (LONG_WAIT, wait / 2)), script)
        return script

    def _first(self, candidates: Iterator[Script] | Sequence[Script], otherwise: Script) -> Script:
        """Return the first candidate that still violates the property, or ``otherwise``."""
        return next((candidate for candidate in candidates if self.violated_at(candidate) is not None), otherwise)

    def _fewest(self, script: Script) -> Script:
        """Remove ever smaller chunks of steps, by delta debugging."""
        parts = 2
        while len(script.steps) > 1:
            steps = script.steps
            length = -(-len(steps) // parts)
            for start in range(0, len(steps), length):
                fewer = script.of([*steps[:start], *steps[start + length :]])
                if self.violated_at(fewer) is not None:
                    script, parts = fewer, max(parts - 1, 2)
                    break
            else:
                if length == 1 or self._over():
                    break
                parts = min(2 * parts, len(steps))
        return script


def _shifted(script: Script, since: float, by: float) -> Script:
    """Move all steps from ``since`` onwards, and the final check, ``by`` seconds earlier."""
    steps = tuple(replace(step, at=_moment(step) - by) if _moment(step) >= since else step for step in script.steps)
    return replace(script, steps=steps, end=script.end - by)


def _calmer(script: Script) -> Iterator[Callable[[Plan], Plan]]:
    """Yield functions that each simplify one setting of the plan."""
    yield lambda plan: replace(plan, barrier=False)
    for each in fields(Conditions):
        usual = getattr(CALM_CONDITIONS, each.name)
        if getattr(script.plan.conditions, each.name) != usual:
            yield lambda plan, name=each.name, usual=usual: replace(  # type: ignore[misc]
                plan, conditions=replace(plan.conditions, **{name: usual})
            )
    for each in fields(Options) if script.plan.services else ():
        usual = getattr(USUAL_OPTIONS, each.name)
        if getattr(script.plan.services, each.name) != usual:
            yield lambda plan, name=each.name, usual=usual: replace(  # type: ignore[misc]
                plan, services=replace(plan.services, **{name: usual})
            )


def _plainer(script: Script, index: int) -> Iterator[Script]:
    """Yield variants with one step simplified: its times rounded and its details dropped, or only its start time rounded."""
    step = script.steps[index]

    def with_step(other: Command) -> Script:
        steps = (*script.steps[:index], other, *script.steps[index + 1 :])
        return script.of(sorted(steps, key=_moment))

    for places in _ROUND_TO:
        options = {name: value for name, value in step.options.items() if name not in _DETAILS}
        if "for" in options:
            options["for"] = duration(round(seconds(options["for"]), places) or 10**-places)
        moment = round(_moment(step), places)
        yield with_step(replace(step, at=moment, options=options))
        yield with_step(replace(step, at=moment))
