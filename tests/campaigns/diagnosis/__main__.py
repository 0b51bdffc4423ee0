"""Score the diagnosis on drawn incidents and on healthy clusters. Needs root.

It passes if no view is wrong or calls a sick cluster healthy, explain --ssh names the causes of 90 % of the
incidents in which they can be observed, every remedy that it offers works, and no healthy cluster raises an alarm.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from collections import defaultdict
from functools import cache, partial
from http.client import HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from corosynclab import Lab, LabError
from corosynclab.node import PACKAGES
from devtools.lab import runner
from tests.campaigns.compare.build import Build
from tests.campaigns.diagnosis import advice, incidents, views
from tests.campaigns.diagnosis.incidents import Incident
from tests.campaigns.diagnosis.judge import Judge, Shortcoming, Verdict
from tests.campaigns.diagnosis.stage import Observed, staged

SAMPLE_INCIDENTS = 15
"""A run of this many incidents must exercise every check. Fewer may be the replay of a failure."""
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
    followed: tuple[str, ...] = ()

    @property
    def is_doubtful(self) -> bool:
        return bool(self.shortcomings) and (self.lag > BUSY_SECONDS or self.load > BUSY_LOAD)

    def for_runner(self) -> runner.Result:
        """A missed cause does not fail its incident, but counts towards NAMED_SHARE."""
        verdicts = {each.verdict for each in self.shortcomings}
        findings = [self.error] if self.error else sorted(map(str, verdicts - {Verdict.MISSED}))
        details = {"nameable": self.nameable, "missed": Verdict.MISSED in verdicts, "unsteady": not self.steady}
        return runner.Result(
            str(self), findings, details | {"repeated": self.repeated, "busy": self.is_doubtful, "followed": self.followed}
        )

    def __str__(self) -> str:
        grouped = defaultdict(list)
        for each in self.shortcomings:
            grouped[f"{each.verdict}: {each.detail}"].append(each.view)
        unsteady = "" if self.steady else ", unsteady"
        lines = [f"{self.incident} [{self.seconds:.0f} s, lag {self.lag:.2f} s, load {self.load:.0f}{unsteady}]"]
        lines += [f"    repeated after: {self.repeated}"] * bool(self.repeated) + [f"    error: {self.error}"] * bool(self.error)
        lines += [f"    followed: {each}" for each in self.followed]
        return "\n".join(lines + [f"    {text} [{', '.join(where)}]" for text, where in grouped.items()])


def run(incident: Incident, build: Build, output: Path) -> Result:
    """Run an incident. If it cannot be staged, or fails on a busy host, run it once more and keep both runs' files."""
    first = attempt(incident, build, output / "first")
    if not first.error and not first.is_doubtful:
        return first
    reason = first.error or f"{len(first.shortcomings)} shortcomings at lag {first.lag:.2f} s, load {first.load:.0f}"
    return attempt(incident, build, output / "again")._replace(repeated=reason)


def attempt(incident: Incident, build: Build, folder: Path) -> Result:
    began = time.monotonic()
    try:
        with staged(incident, build) as stage:
            try:
                stage.start()
                stage.play()
                seen = stage.observe()
                followed = dict(advice.follow(stage, seen))
            except BaseException:
                save_files(stage.lab, folder)
                raise
            judge = Judge(incident, seen)
            result = Result(
                incident,
                judge.shortcomings() + [Shortcoming(Verdict.BAD_ADVICE, it, why) for it, why in followed.items() if why],
                bool(judge.nameable()),
                seen.steady,
                seen.lag,
                os.getloadavg()[0],
                time.monotonic() - began,
                followed=tuple(followed),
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


def summarise(records: runner.Records) -> str | None:
    def having(detail: str) -> list[str]:
        return [name for name, record in records.items() if record.get(detail)]

    nameable, missed = having("nameable"), having("missed")
    print(f"Incidents with an observable cause that explain --ssh missed: {len(missed)} of {len(nameable)}", *missed)
    print("Remedies followed:", sum(len(record.get("followed", ())) for record in records.values()))
    print("Run twice:", *having("repeated") or ["none"])
    print("Failed on a busy host:", *having("busy") or ["none"])
    print("Never steady, so not compared with the daemons' quorum:", *having("unsteady") or ["none"])
    incident_names = [name for name, record in records.items() if "--healthy" not in record["replay"]]
    if len(incident_names) >= SAMPLE_INCIDENTS:
        if not nameable:
            return "no incident had an observable cause"
        if not having("followed"):
            return "no remedy was followed"
        if set(incident_names) <= set(having("unsteady")):
            return "no incident became steady"
    return "explain --ssh missed too many causes" if len(nameable) - len(missed) < NAMED_SHARE * len(nameable) else None


def main() -> int:
    parser = runner.parser("tests.campaigns.diagnosis", __doc__, "build/diagnosis", jobs=3)
    parser.add_argument("--seed", type=int, nargs="+", default=[1], help="the first seed, or several (1)")
    parser.add_argument("--count", type=int, default=1, help="incidents to run from each seed (1)")
    parser.add_argument("--healthy", type=int, default=0, help="healthy clusters from each seed; 20 cover every layout")
    options = parser.parse_args()
    if min(options.count, options.healthy, *options.seed) < 0 or not options.count + options.healthy:
        parser.error("expected no negative number, and at least one incident or healthy cluster")
    drawn = {f"--seed {seed}": incidents.incident(seed) for seed in runner.seeds(options.seed, options.count)}
    for seed in runner.seeds(options.seed, options.healthy):
        drawn[f"--seed {seed} --count 0 --healthy 1"] = incidents.healthy(seed)
    with TemporaryDirectory(prefix="corosyncd-diagnosis-") as programs:
        # Without cached bytecode, compiling would take most of the CPU time of each daemon's start and each login.
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        os.environ["PYTHONPYCACHEPREFIX"] = f"{programs}/bytecode"
        views.preload()
        build = cache(partial(Build.prepare, PACKAGES, Path(programs)))

        def play(incident: Incident, folder: Path) -> runner.Result:
            return run(incident, build(), folder).for_runner()

        cases = [runner.Case(each.name, arguments, partial(play, each), str(each)) for arguments, each in drawn.items()]
        return runner.main(options, cases, summarise, prepare=build)


if __name__ == "__main__":
    sys.exit(main())
