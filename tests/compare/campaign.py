"""Runs scenarios side by side, repeats those that show a difference, and reports on them."""

from __future__ import annotations

import json
import multiprocessing
import os
import shutil
import signal
import textwrap
from collections.abc import Generator, Iterable, Mapping, Sequence
from concurrent.futures import Executor, ProcessPoolExecutor, ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

from tests.compare import ring, verdict
from tests.compare.metrics import Metric
from tests.compare.scenario import Ring, Scenario
from tests.compare.verdict import TOLERANCES, Run, Tolerance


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
    with ProcessPoolExecutor(jobs * len(Ring), multiprocessing.get_context("spawn"), _prepare_worker) as rings:
        threads = ThreadPoolExecutor(jobs)
        try:
            for done in as_completed(
                [threads.submit(_decide, scenario, build, rings, logs, tolerances) for scenario in scenarios]
            ):
                yield done.result()
        except KeyboardInterrupt:
            for process in multiprocessing.active_children():
                process.terminate()
            raise
        finally:
            threads.shutdown(cancel_futures=True)


def stop_on_sigterm() -> None:
    """Treat SIGTERM as Ctrl-C, so that the labs are removed."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def _prepare_worker() -> None:
    """Each ring has its own process and session, so that no ring delays the faults of another."""
    os.setsid()
    stop_on_sigterm()


def _decide(scenario: Scenario, build: ring.Build, rings: Executor, logs: Path, tolerances: Mapping[Metric, Tolerance]) -> Result:
    runs: list[Run] = []
    while not verdict.is_decided(runs):
        folder = logs / f"seed{scenario.seed}-run{len(runs) + 1}"
        shutil.rmtree(folder, ignore_errors=True)
        started = {name: rings.submit(ring.run, scenario, name, build, folder / name.name.lower()) for name in scenario.rings()}
        outcomes = {name: future.result() for name, future in started.items()}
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
