"""Runs a scenario's rings side by side, repeats it if it shows a difference, and reports on it."""

from __future__ import annotations

import shutil
import textwrap
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from devtools.campaigns.compare import ring, verdict
from devtools.campaigns.compare.accepted import Evidence, accepted
from devtools.campaigns.compare.build import Build
from devtools.campaigns.compare.metrics import Metric
from devtools.campaigns.compare.scenario import Ring, Scenario
from devtools.campaigns.compare.verdict import TOLERANCES, Control, Difference, Run, Tolerance
from devtools.lab.workers import in_parallel


@dataclass(frozen=True, slots=True)
class Result:
    """All runs of one scenario."""

    scenario: Scenario
    runs: Sequence[Run]
    controls: Sequence[Control] = ()

    @property
    def findings(self) -> list[str]:
        return verdict.findings(self.runs, self.controls)

    @property
    def explained(self) -> list[str]:
        return sorted(map(str, verdict.explained(self.runs, self.controls)))

    @property
    def excused(self) -> list[str]:
        return list(verdict.excused(self.runs, self.controls))

    def __str__(self) -> str:
        """The scenario, a table in which an asterisk marks what is beyond the tolerance, and the verdict."""
        lines = [textwrap.fill(str(self.scenario), 120), f"{'':31}" + "".join(f"{metric:>13} " for metric in Metric)]
        labelled = {f"run {number}": run for number, run in enumerate(self.runs, 1)}
        labelled |= {f"+{control.spread:g} s": control.run for control in self.controls}
        for label, run in labelled.items():
            worse = {(difference.ring, difference.metric) for difference in verdict.differences(run)}
            for name, figures in run.figures.items():
                cells = (f"{round(figures[metric], 1):13g}{'*' if (name, metric) in worse else ' '}" for metric in Metric)
                lines.append(f"{label:7}{name:24}{''.join(cells)}")
            if run.lag > verdict.LAG_LIMIT:
                lines.append(f"{label:7}the host was overloaded: it delayed a process by {run.lag:.1f} s")
        lines += sorted(f"rates: {each} {rates}" for each, rates in verdict.rated(self.runs).items() if rates.is_worse)
        lines += [f"excused: {excess}" for excess in self.excused]
        lines += [f"FAILED: {finding}" for finding in self.findings] or ["passed"]
        return "\n".join(line.rstrip() for line in lines)


def play_rings(build: Build, scenario: Scenario, logs: Path, names: Sequence[Ring]) -> dict[Ring, ring.Outcome]:
    """Run each ring in its own process, so that none delays the faults of another."""
    calls = {name: partial(ring.run, scenario, name, build, logs / name.name.lower()) for name in names}
    outcomes = dict(
        in_parallel(calls, 1 if scenario.needs_host else len(calls), lambda reason: ring.Outcome(None, [reason], 0.0))
    )
    return {name: outcomes[name] for name in calls}


def _accepted(scenario: Scenario, outcomes: Mapping[Ring, ring.Outcome]) -> Iterator[tuple[Difference, str]]:
    theirs = outcomes[Ring.UPSTREAM].figures
    for name, ours in outcomes.items():
        if theirs and ours.figures and ours.record:
            for metric, reason in accepted(Evidence(scenario, name, ours.record, ours.figures, theirs)).items():
                yield Difference(name, metric), reason


def decide(
    scenario: Scenario,
    rings: Callable[[Scenario, Path, Sequence[Ring]], dict[Ring, ring.Outcome]],
    logs: Path,
    tolerances: Mapping[Metric, Tolerance] = TOLERANCES,
) -> Result:
    """Run the scenario, and then its controls, until another run could not change the verdict. Clean runs keep no logs."""

    def play(variant: Scenario, label: str, names: Sequence[Ring]) -> Run:
        folder = logs / f"{scenario.label}-{label}"
        outcomes = rings(variant, folder, names)
        run = Run(
            {name: outcome.figures for name, outcome in outcomes.items() if outcome.figures is not None},
            [error for outcome in outcomes.values() for error in outcome.errors],
            tolerances,
            round(max(outcome.lag for outcome in outcomes.values()), 2),
            dict(_accepted(variant, outcomes)),
        )
        if variant is scenario and not run.errors and not verdict.differences(run):
            shutil.rmtree(folder)
        return run

    runs: list[Run] = []
    while not verdict.is_decided(runs):
        decided = {Ring.COROSYNCD, Ring.MIXED} - {each.ring for each in verdict.undecided(runs)} if runs else set()
        runs.append(play(scenario, f"run{len(runs) + 1}", [name for name in scenario.rings() if name not in decided]))
    controls: list[Control] = []
    for spread in verdict.SPREADS:
        if scenario.races_with_start() and verdict.needs_control(runs, controls):
            variant = scenario.spread(spread)
            delay = variant.faults[-1].at - scenario.faults[-1].at
            controls.append(Control(spread, delay, play(variant, f"control{spread}", variant.rings())))
    return Result(scenario, runs, controls)
