"""The seconds without service that a client sees after a fault: ``python -m bench.pacemaker.outages``.

Pacemaker runs a TCP service on a floating address. Each host has one port, for both the ring and the client. Each daemon has its
shipped unit, and every run gets a new cluster. Three nodes have the default timers. Two nodes have the settings of ``setup`` and
``device add``, and Corosync runs both with these and with its defaults.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Final

from bench import command_line, conditions
from bench.pacemaker import results
from bench.pacemaker.scenarios import DAEMONS, PUBLISHED, SCENARIOS, select
from bench.pacemaker.trial import measure
from bench.programs import BenchError
from corosynclab.node import PACKAGES
from devtools.stack.installation import missing_packages

ATTEMPTS: Final = 3
"""The most runs that are made to get one without a scheduling pause."""


def _run_all(wanted: list[tuple[str, str]], jobs: int, packages: Path, logs: Path, output: Path) -> None:
    """Append a valid run of each scenario and daemon to ``output``, and any invalid ones. Raises LabError or BenchError."""
    cancelled = threading.Event()

    def run_until_valid(scenario: str, daemon: str) -> None:
        for _ in range(ATTEMPTS):
            folder = Path(mkdtemp(prefix=f"{scenario}-{daemon}-", dir=logs))
            run = measure(scenario, daemon, packages, folder, cancelled)
            results.append(output, run)
            print(f"{folder.name}: {run}", file=sys.stderr)
            if not run.pauses:
                return
        raise BenchError(f"{scenario}: {daemon} logged scheduling pauses in {ATTEMPTS} runs; use fewer --jobs")

    with ThreadPoolExecutor(jobs) as pool:
        try:
            for future in as_completed([pool.submit(run_until_valid, *each) for each in wanted]):
                future.result()
        finally:
            cancelled.set()
            pool.shutdown(cancel_futures=True)


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.pacemaker.outages", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    text = f"the rows, by name or shell pattern (those in the manual): {' '.join(SCENARIOS)}"
    parser.add_argument("--faults", nargs="+", default=PUBLISHED, metavar="ROW", help=text)
    parser.add_argument("--daemons", nargs="+", choices=DAEMONS, default=DAEMONS, help="(all)")
    parser.add_argument("--jobs", type=command_line.count, default=1, help="clusters that run at the same time (1)")
    parser.add_argument(
        "--results",
        type=command_line.writable,
        metavar="FILE",
        help="append each run to this file, for bench.pacemaker.chart; the runs already in it count towards --repeats",
    )
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="keep each run's logs in this directory")
    options = parser.parse_args()
    rows = select(options.faults)
    needs_crmsh = any(SCENARIOS[row].group.options.recipe for row in rows) and not shutil.which("crm")
    command_line.require_lab(*missing_packages(), *["the package crmsh"] * needs_crmsh)
    facts = conditions.of_machine()
    with TemporaryDirectory() as scratch:
        output, logs = options.results or Path(scratch, "results"), (options.logs or Path(scratch)).absolute()
        output.touch()
        logs.mkdir(parents=True, exist_ok=True)
        wanted = results.missing(results.read(output), rows, options.repeats, options.daemons)
        _run_all(wanted, options.jobs, options.compiled or PACKAGES, logs, output)
        runs = results.read(output)
    facts["highest load average"] = str(max((run.load for run in runs), default=0))
    facts["runs discarded for scheduling pauses"] = str(sum(run.pauses > 0 for run in runs))
    print(
        *results.table(runs),
        "",
        *results.download_table(runs),
        "",
        *(f"{name}: {fact}" for name, fact in facts.items()),
        sep="\n",
    )


if __name__ == "__main__":
    command_line.run_main("bench.pacemaker.outages", main)
