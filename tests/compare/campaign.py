"""Runs scenarios side by side, repeats those that show a difference, and reports on them."""

from __future__ import annotations

import json
import shutil
import textwrap
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

from tests.compare import ring, verdict
from tests.compare.metrics import Metric
from tests.compare.scenario import Scenario
from tests.compare.verdict import TOLERANCES, Control, Run, Tolerance
from tests.compare.workers import Workers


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

    def as_json(self) -> str:
        """One line of the results file."""
        outcome = {
            "findings": self.findings,
            "explained": self.explained,
            "excused": self.excused,
            "doubtful": verdict.is_doubtful(self.runs, self.controls),
            "runs": [_summary(run) for run in self.runs],
            "controls": [{"spread": control.spread} | _summary(control.run) for control in self.controls],
        }
        return json.dumps({"seed": self.scenario.seed, "scenario": str(self.scenario)} | outcome)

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
        lines += [f"excused: {excess}" for excess in self.excused]
        lines += [f"FAILED: {finding}" for finding in self.findings] or ["passed"]
        return "\n".join(line.rstrip() for line in lines)


def _summary(run: Run) -> dict[str, object]:
    return {"figures": run.figures, "lag": run.lag, "worse": sorted(map(str, verdict.differences(run)))}


def compare(
    scenarios: Sequence[Scenario], build: ring.Build, jobs: int, logs: Path, tolerances: Mapping[Metric, Tolerance] = TOLERANCES
) -> Generator[Result]:
    """Run ``jobs`` scenarios at a time, and yield each result. Clean runs keep no logs, except for controls.

    Scenarios without overrides run last, one at a time.
    """
    workers = Workers(build)
    threads = ThreadPoolExecutor(jobs)
    try:
        for batch in ([each for each in scenarios if each.overrides], *([each] for each in scenarios if not each.overrides)):
            for done in as_completed([threads.submit(decide, scenario, workers, logs, tolerances) for scenario in batch]):
                yield done.result()
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
        workers.stop()
        threads.shutdown()


def decide(scenario: Scenario, workers: Workers, logs: Path, tolerances: Mapping[Metric, Tolerance]) -> Result:
    """Run the scenario, and then its controls, until another run could not change the verdict."""

    def play(variant: Scenario, label: str) -> Run:
        folder = logs / f"seed{scenario.seed}-{label}"
        shutil.rmtree(folder, ignore_errors=True)
        outcomes = workers.run(variant, folder)
        run = Run(
            {name: outcome.figures for name, outcome in outcomes.items() if outcome.figures is not None},
            [error for outcome in outcomes.values() for error in outcome.errors],
            tolerances,
            round(max(outcome.lag for outcome in outcomes.values()), 2),
        )
        if variant is scenario and not run.errors and not verdict.differences(run):
            shutil.rmtree(folder)
        return run

    runs: list[Run] = []
    while not verdict.is_decided(runs):
        runs.append(play(scenario, f"run{len(runs) + 1}"))
    controls: list[Control] = []
    for spread in verdict.SPREADS:
        if scenario.races_with_start() and verdict.needs_control(runs, controls):
            variant = scenario.spread(spread)
            delay = variant.faults[-1].at - scenario.faults[-1].at
            controls.append(Control(spread, delay, play(variant, f"control{spread}")))
    return Result(scenario, runs, controls)
