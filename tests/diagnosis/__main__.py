"""Score the diagnosis on drawn incidents and on healthy clusters. Needs root.

The exit status is 0 if no view is wrong or calls a sick cluster healthy, explain --ssh names the causes of 90 % of the
incidents in which they can be observed, and no healthy cluster raises an alarm.
"""

from __future__ import annotations

import argparse
import json
import multiprocessing
import os
import shutil
import signal
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import suppress
from http.client import HTTPException
from multiprocessing.connection import Connection, wait
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from corosynclab import Lab, LabError
from corosynclab.node import PACKAGES
from tests.compare.ring import Build
from tests.diagnosis import incidents, views
from tests.diagnosis.incidents import Incident
from tests.diagnosis.judge import Judge, Shortcoming, Verdict
from tests.diagnosis.stage import Observed, staged

NAMED_SHARE: Final = 0.9
BUSY_SECONDS: Final = 0.3
"""A host that delays a step by this much may cause faults of its own."""
BUSY_LOAD: Final = 10 * len(os.sched_getaffinity(0))


class Result(NamedTuple):
    """The result of one incident. ``error`` is why it could not be staged; ``repeated`` is why a first run was discarded."""

    incident: Incident
    shortcomings: list[Shortcoming]
    nameable: bool
    steady: bool
    lag: float
    load: float
    seconds: float
    error: str = ""
    repeated: str = ""

    @property
    def is_doubtful(self) -> bool:
        return bool(self.shortcomings) and (self.lag > BUSY_SECONDS or self.load > BUSY_LOAD)

    def has(self, verdict: Verdict) -> bool:
        return any(each.verdict is verdict for each in self.shortcomings)

    def __str__(self) -> str:
        grouped = defaultdict(list)
        for each in self.shortcomings:
            grouped[f"{each.verdict}: {each.detail}"].append(each.view)
        unsteady = "" if self.steady else ", unsteady"
        lines = [f"{self.incident} [{self.seconds:.0f} s, lag {self.lag:.2f} s, load {self.load:.0f}{unsteady}]"]
        lines += [f"    repeated after: {self.repeated}"] * bool(self.repeated) + [f"    error: {self.error}"] * bool(self.error)
        return "\n".join(lines + [f"    {text} [{', '.join(where)}]" for text, where in grouped.items()])


def run(incident: Incident, build: Build, output: Path) -> Result:
    """Run an incident. If it cannot be staged, or fails on a busy host, run it once more and keep both runs' files."""
    first = attempt(incident, build, output / incident.name)
    if not first.error and not first.is_doubtful:
        return first
    reason = first.error or f"{len(first.shortcomings)} shortcomings at lag {first.lag:.2f} s, load {first.load:.0f}"
    return attempt(incident, build, output / f"{incident.name}-again")._replace(repeated=reason)


def attempt(incident: Incident, build: Build, folder: Path) -> Result:
    began = time.monotonic()
    shutil.rmtree(folder, ignore_errors=True)
    try:
        with staged(incident, build) as stage:
            try:
                stage.start()
                stage.play()
                seen = stage.observe()
            except BaseException:
                save_files(stage.lab, folder)
                raise
            judge = Judge(incident, seen)
            result = Result(
                incident,
                judge.shortcomings(),
                bool(judge.nameable()),
                seen.steady,
                seen.lag,
                os.getloadavg()[0],
                time.monotonic() - began,
            )
            if result.shortcomings:
                save_files(stage.lab, folder)
                save_views(result, seen, folder)
    except (LabError, OSError, HTTPException, subprocess.TimeoutExpired) as error:
        return Result(incident, [], False, True, 0.0, 0.0, time.monotonic() - began, str(error).splitlines()[0])
    return result


def save_files(lab: Lab, folder: Path) -> None:
    """Keep each node's configuration, logs and flight record."""
    for node in lab:
        for part in (node.file.parent, node.output.parent, node.state):
            shutil.copytree(part, folder / f"node{node.number}" / part.name, ignore=shutil.ignore_patterns("authkey", "fdata*"))


def save_views(result: Result, seen: Observed, folder: Path) -> None:
    (folder / "scenario").write_text("\n".join([str(result), *(f"at {it.at:.2f} s: {it}" for it in result.incident.faults), ""]))
    states = {node: state._asdict() for node, state in seen.states.items()}
    (folder / "daemons.json").write_text(json.dumps({"states": states, "unreachable": sorted(seen.unreachable)}, indent=1))
    for view in seen.views:
        (folder / f"node{view.node}" / view.name.split()[0].replace("/", "served-")).write_text(view.output)


def summarise(results: list[Result]) -> bool:
    """Print the score, and return whether the aims are met."""

    def line(title: str, among: list[Result], chosen: list[Result]) -> None:
        print(f"{title}: {len(chosen)} of {len(among)}", *sorted(each.incident.name for each in chosen))

    sick = [each for each in results if each.incident.causes and not each.error]
    well = [each for each in results if not each.incident.causes and not each.error]
    nameable = [each for each in sick if each.nameable]
    found = {verdict: [each for each in results if each.has(verdict)] for verdict in Verdict}
    errors = [each for each in results if each.error]
    line("Incidents with a wrong view", sick, found[Verdict.WRONG])
    line("Incidents that a view called healthy", sick, found[Verdict.CALLED_HEALTHY])
    line("Incidents with an observable cause that explain --ssh missed", nameable, found[Verdict.MISSED])
    line("Healthy clusters with an alarm", well, found[Verdict.FALSE_ALARM])
    line("Not staged", results, errors)
    line("Run twice", results, [each for each in results if each.repeated])
    line("Failed on a busy host", results, [each for each in results if each.is_doubtful])
    line("Never steady, so not compared with the daemons' quorum", results, [each for each in results if not each.steady])
    named = len(nameable) - len(found.pop(Verdict.MISSED))
    return not errors and not any(found.values()) and named >= NAMED_SHARE * len(nameable)


def natural(text: str) -> int:
    if int(text) < 0:
        raise argparse.ArgumentTypeError("must not be negative")
    return int(text)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.diagnosis", description=__doc__)
    parser.add_argument("--seed", type=natural, nargs="+", default=[1], help="the first seed, or several (default: 1)")
    parser.add_argument("--count", type=natural, default=1, help="incidents to run from each seed (default: 1)")
    parser.add_argument("--healthy", type=natural, default=0, help="healthy clusters from each seed; 20 cover every layout")
    parser.add_argument("--jobs", type=natural, default=3, help="clusters at a time (default: 3)")
    parser.add_argument("--output", type=Path, default=Path("build/diagnosis"), help="for the files of failures (%(default)s)")
    parser.add_argument("--list", action="store_true", help="only print the scenarios")
    options = parser.parse_args()
    if not options.jobs or not options.count + options.healthy:
        parser.error("there is nothing to run")
    return options


def campaign(drawn: list[Incident], jobs: int, output: Path) -> list[Result]:
    with TemporaryDirectory(prefix="corosyncd-diagnosis-") as folder:
        # Without cached bytecode, compiling would take most of the CPU time of each daemon's start and each login.
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        os.environ["PYTHONPYCACHEPREFIX"] = f"{folder}/bytecode"
        build = Build.prepare(PACKAGES, Path(folder))
        views.preload()
        context = multiprocessing.get_context("fork")
        waiting, running, results = drawn[::-1], {}, []
        try:
            while waiting or running:
                while waiting and len(running) < jobs:
                    receiver, sender = context.Pipe(duplex=False)
                    with sender:
                        running[receiver] = context.Process(target=work, args=(sender, waiting.pop(), build, output))
                        running[receiver].start()
                for receiver in wait(running):
                    results.append(receiver.recv())
                    running.pop(receiver).join()
                    print(results[-1], flush=True)
        finally:
            for process in running.values():
                process.terminate()
            for process in running.values():
                process.join()
    return results


def work(sender: Connection, incident: Incident, build: Build, output: Path) -> None:
    os.setsid()  # Ensure that only the parent interrupts this worker, and only once, so that it can remove its lab.
    with suppress(KeyboardInterrupt):
        sender.send(run(incident, build, output))


def main() -> int:
    options = parse()
    drawn = [incidents.incident(first + offset) for first in options.seed for offset in range(options.count)]
    drawn += [incidents.healthy(first + offset) for first in options.seed for offset in range(options.healthy)]
    if options.list:
        print(*drawn, sep="\n")
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Remove the labs, as after Ctrl-C.
    try:
        met = summarise(campaign(drawn, options.jobs, options.output.resolve()))
    except LabError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    print(f"The aims are {'met' if met else 'not met'}. The files of each failure are in {options.output}.")
    print("To repeat one: --seed N for an incident, --seed N --count 0 --healthy 1 for a healthy cluster.")
    return int(not met)


if __name__ == "__main__":
    sys.exit(main())
