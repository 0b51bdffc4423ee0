"""Keeps the runs of each ring, so that another campaign need not repeat them. Corosync's runs serve every build."""

from __future__ import annotations

import hashlib
import pickle
import shutil
from pathlib import Path

from tests.campaigns.compare import ring
from tests.campaigns.compare.build import Build
from tests.campaigns.compare.metrics import measure
from tests.campaigns.compare.scenario import Ring, Scenario
from tests.campaigns.compare.verdict import LAG_LIMIT


def run(archive: Path, scenario: Scenario, name: Ring, build: Build, logs: Path) -> ring.Outcome:
    """Like ``ring.run``, but reuse the run with the same label, unless it has no record or the host was overloaded.

    The label is the name of the directory above ``logs``, which becomes a link into the archive.
    """
    code = build.digest if name in (Ring.COROSYNCD, Ring.MIXED) else ""
    inputs = (scenario, build.totem(scenario.cluster.timers, scenario.cluster.links), build.upstream_digest, code)
    folder = archive / logs.parent.name / f"{logs.name}-{hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]}"
    file = folder / "outcome.pickle"
    logs.parent.mkdir(parents=True, exist_ok=True)
    logs.symlink_to(folder)
    if file.exists():
        kept: ring.Outcome = pickle.loads(file.read_bytes())
        if kept.record and (kept.errors or kept.lag <= LAG_LIMIT):
            return kept._replace(figures=measure(scenario, name, kept.record))
    shutil.rmtree(folder, ignore_errors=True)
    outcome = ring.run(scenario, name, build, folder)
    unfinished = file.with_suffix(".new")
    unfinished.write_bytes(pickle.dumps(outcome))
    unfinished.rename(file)
    return outcome
