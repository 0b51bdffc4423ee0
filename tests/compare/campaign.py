"""Runs scenarios side by side, repeats those that show a difference, and reports on them."""

from __future__ import annotations

import json
import shutil
import textwrap
from collections.abc import Generator, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

from tests.compare import ring, verdict
from tests.compare.metrics import Metric
from tests.compare.scenario import Scenario
from tests.compare.verdict import TOLERANCES, Run, Tolerance
from tests.compare.workers import Workers


@dataclass(frozen=True, slots=True)
class Result:
    """All runs of one scenario."""

    scenario: Scenario
    runs: Sequence[Run]

    @property
    def findings(self) -> list[str]:
        return verdict.findings(self.runs)

    def as_json(self) -> str:
        """One line of the results file."""
        runs = [
            {"figures": run.figures, "lag": run.lag, "worse": sorted(map(str, verdict.differences(run)))} for run in self.runs
        ]
        outcome = {"findings": self.findings, "doubtful": verdict.is_doubtful(self.runs), "runs": runs}
        return json.dumps({"seed": self.scenario.seed, "scenario": str(self.scenario)} | outcome)

    def __str__(self) -> str:
        """The scenario, a table in which an asterisk marks what is beyond the tolerance, and the verdict."""
        lines = [textwrap.fill(str(self.scenario), 120), f"{'':31}" + "".join(f"{metric:>13} " for metric in Metric)]
        for number, run in enumerate(self.runs, 1):
            worse = {(difference.ring, difference.metric) for difference in verdict.differences(run)}
            for name, figures in run.figures.items():
                cells = (f"{round(figures[metric], 1):13g}{'*' if (name, metric) in worse else ' '}" for metric in Metric)
                lines.append(f"run {number}  {name:24}{''.join(cells)}")
            if run.lag > verdict.LAG_LIMIT:
                lines.append(f"run {number}  the host was overloaded: it delayed a process by {run.lag:.1f} s")
        lines += [f"FAILED: {finding}" for finding in self.findings] or ["passed"]
        return "\n".join(line.rstrip() for line in lines)


def compare(
    scenarios: Iterable[Scenario], build: ring.Build, jobs: int, logs: Path, tolerances: Mapping[Metric, Tolerance] = TOLERANCES
) -> Generator[Result]:
    """Run ``jobs`` scenarios at a time, and yield each result. Only runs with a difference or an error keep their logs."""
    workers = Workers(build)
    threads = ThreadPoolExecutor(jobs)
    try:
        for done in as_completed([threads.submit(_decide, scenario, workers, logs, tolerances) for scenario in scenarios]):
            yield done.result()
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
        workers.stop()
        threads.shutdown()


def _decide(scenario: Scenario, workers: Workers, logs: Path, tolerances: Mapping[Metric, Tolerance]) -> Result:
    runs: list[Run] = []
    while not verdict.is_decided(runs):
        folder = logs / f"seed{scenario.seed}-run{len(runs) + 1}"
        shutil.rmtree(folder, ignore_errors=True)
        outcomes = workers.run(scenario, folder)
        run = Run(
            {name: outcome.figures for name, outcome in outcomes.items() if outcome.figures is not None},
            [error for outcome in outcomes.values() for error in outcome.errors],
            tolerances,
            round(max(outcome.lag for outcome in outcomes.values()), 2),
        )
        runs.append(run)
        if not run.errors and not verdict.differences(run):
            shutil.rmtree(folder)
    return Result(scenario, runs)
