"""Stages an incident, and scores the diagnosis on it and on a whole campaign."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from http.client import HTTPException
from pathlib import Path
from typing import Any, Final, NamedTuple

from corosynclab import Lab, LabError
from devtools.campaigns.compare.build import Build
from devtools.campaigns.diagnosis import advice
from devtools.campaigns.diagnosis.incidents import Incident
from devtools.campaigns.diagnosis.judge import Judge, Shortcoming, Verdict
from devtools.campaigns.diagnosis.stage import Observed, staged

SAMPLE_INCIDENTS = 15
"""A run of this many incidents must exercise every check. Fewer may be the replay of a failure."""
NAMED_SHARE: Final = 0.9
"""Of the incidents whose causes can be observed, the share in which ``explain --ssh`` must name them."""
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

    def findings(self) -> list[str]:
        """Return why the incident fails. A missed cause does not fail it, but counts towards NAMED_SHARE."""
        verdicts = {shortcoming.verdict for shortcoming in self.shortcomings}
        return [self.error] if self.error else sorted(map(str, verdicts - {Verdict.MISSED}))

    def facts(self) -> dict[str, Any]:
        """Return what ``shortfall`` needs to know."""
        missed = any(shortcoming.verdict is Verdict.MISSED for shortcoming in self.shortcomings)
        facts = {"nameable": self.nameable, "missed": missed, "steady": self.steady, "followed": bool(self.followed)}
        return facts | {"name": self.incident.name}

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


def shortfall(results: Sequence[Mapping[str, Any]]) -> str | None:
    """Return why a campaign fails as a whole, if it does. Each result has ``Result.facts`` and ``is_incident``."""
    incidents = [result for result in results if result["is_incident"]]
    nameable = sum(result["nameable"] for result in results)
    if len(incidents) >= SAMPLE_INCIDENTS:
        if not nameable:
            return "no incident had an observable cause"
        if not any(result["followed"] for result in results):
            return "no remedy was followed"
        if not any(result["steady"] for result in incidents):
            return "no incident became steady"
    missed = [result["name"] for result in results if result["missed"]]
    if nameable - len(missed) < NAMED_SHARE * nameable:
        return f"explain --ssh missed {len(missed)} of {nameable} observable causes: {', '.join(missed)}"
    return None
