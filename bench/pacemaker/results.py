"""The results of the outage benchmark: their arithmetic, their file of one JSON object per run, and their table."""

import json
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import groupby, product
from pathlib import Path
from typing import Final, NamedTuple

from bench.pacemaker.client import INTERVAL, Request
from bench.pacemaker.scenarios import DAEMONS, SCENARIOS, Scenario
from bench.programs import BenchError
from bench.report import median_and_range

WINDOW: Final = 90.0
"""Seconds after the fault in which the outage is counted."""
TITLES: Final = (*DAEMONS[:-1], "Corosync with the same settings")
"""The names of DAEMONS in tables and charts."""


class Run(NamedTuple):
    """One daemon in one scenario."""

    scenario: str
    daemon: str
    outage: float
    """Seconds without service."""
    struck_fenced: float | None
    """Seconds from the fault until the struck host was fenced, if it was."""
    healthy_fenced: int
    pauses: int
    """The number of scheduling pauses that the daemons logged. Any makes the run invalid."""
    load: float
    """The machine's highest load average over one minute."""
    moved: float | None = None
    """Seconds from the fault until the service was next started, if it was."""
    downloaded: float | None = None
    """The megabytes that a download of 1 MB per second received, if the fault has one."""


class Row(NamedTuple):
    scenario: Scenario
    runs: tuple[list[Run], ...]
    """The valid runs of each of DAEMONS, which may be none."""


def seconds_without_service(requests: Iterable[Request], struck: float) -> float:
    """Return INTERVAL for each unanswered request that was due in the WINDOW. Raises BenchError if any is missing."""
    due = [request for request in requests if struck <= request.due < struck + WINDOW]
    if len(due) != WINDOW / INTERVAL:
        raise BenchError(f"expected {WINDOW / INTERVAL:.0f} requests in the client's log, got {len(due)}")
    return INTERVAL * sum(not request.answered for request in due)


def megabytes_downloaded(requests: Iterable[Request], struck: float) -> float:
    """Return what the requests that were due in the WINDOW have received."""
    return round(sum(request.received for request in requests if struck <= request.due < struck + WINDOW) / 1e6, 1)


def append(path: Path, run: Run) -> None:
    with path.open("a") as file:
        file.write(json.dumps(run._asdict()) + "\n")


def read(path: Path) -> list[Run]:
    """Return the runs in a file. Raises BenchError."""
    try:
        return [Run(**json.loads(line)) for line in path.read_text().splitlines()]
    except (OSError, TypeError, ValueError) as error:
        raise BenchError(f"{path}: expected the results of bench.pacemaker.outages: {error}") from None


def valid(runs: Iterable[Run], scenario: str, daemon: str) -> list[Run]:
    """Return a daemon's valid runs in a scenario."""
    return [run for run in runs if (run.scenario, run.daemon) == (scenario, daemon) and not run.pauses]


def missing(
    runs: Sequence[Run], scenarios: Sequence[str], repeats: int, daemons: Collection[str] = DAEMONS
) -> list[tuple[str, str]]:
    """Return the scenario and the daemon of each run that is still needed. The daemons alternate, and repeats come last."""
    return [
        (scenario, daemon)
        for repeat, scenario in product(range(repeats), scenarios)
        for daemon in SCENARIOS[scenario].group.daemons
        if daemon in daemons and repeat >= len(valid(runs, scenario, daemon))
    ]


def grouped_rows(runs: Sequence[Run]) -> dict[str, list[Row]]:
    """Return the scenarios that have a valid run, by the title of their group."""
    rows = (Row(scenario, tuple(valid(runs, name, daemon) for daemon in DAEMONS)) for name, scenario in SCENARIOS.items())
    measured = (row for row in rows if any(row.runs))
    return {title: list(members) for title, members in groupby(measured, key=lambda row: row.scenario.group.title)}


def fenced(runs: Sequence[Run]) -> str:
    """Describe the hosts that were fenced, and in how many runs if not in all."""
    counts = {
        "faulty": sum(run.struck_fenced is not None for run in runs),
        "**healthy**": sum(run.healthy_fenced == 1 for run in runs),
        "**both healthy**": sum(run.healthy_fenced > 1 for run in runs),
    }
    hosts = [host if count == len(runs) else f"{host} in {count}" for host, count in counts.items() if count]
    return ", ".join(hosts) or "none"


def table(runs: Sequence[Run]) -> Iterator[str]:
    """Yield the lines of a Markdown table."""
    yield _line("Fault", "Runs", *(f"{title}, s" for title in TITLES), *(f"{title}: fenced" for title in TITLES))
    yield "|---|--:|" + "--:|" * len(DAEMONS) + "---|" * len(DAEMONS)
    for title, rows in grouped_rows(runs).items():
        yield f"| **{title}** | |" + " | |" * len(DAEMONS)
        for row in rows:
            sizes = [str(len(side)) for side in row.runs if side]
            counts = ", ".join(sizes) if len(set(sizes)) > 1 else sizes[0]
            outages = (median_and_range([run.outage for run in side], 1) if side else "" for side in row.runs)
            yield _line(row.scenario.fault.label, counts, *outages, *(fenced(side) if side else "" for side in row.runs))


def download_table(runs: Sequence[Run]) -> Iterator[str]:
    """Yield the lines of a Markdown table of the rows with a download, which only the first two of DAEMONS have."""
    daemons = DAEMONS[:2]
    yield _line("Fault", *(f"{daemon}: moved, s" for daemon in daemons), *(f"{daemon}: MB" for daemon in daemons))
    yield "|---|" + "--:|" * 2 * len(daemons)
    for title, rows in grouped_rows([run for run in runs if run.downloaded is not None]).items():
        yield f"| **{title}** |" + " |" * 2 * len(daemons)
        for row in rows:
            sides = row.runs[: len(daemons)]
            sizes = (median_and_range([run.downloaded or 0.0 for run in side], 0) if side else "" for side in sides)
            yield _line(row.scenario.fault.label, *map(_moves, sides), *sizes)


def _moves(runs: Sequence[Run]) -> str:
    """Describe when the service moved, and in how many runs if not in all."""
    times = [run.moved for run in runs if run.moved is not None]
    if not times:
        return "no" if runs else ""
    return median_and_range(times, 0) + f" in {len(times)}" * (len(times) < len(runs))


def _line(*cells: str) -> str:
    return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)
