"""The campaign runner. A campaign generates cases that check themselves; the runner runs, records and counts them."""

from __future__ import annotations

import argparse
import itertools
import json
import shlex
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from corosynclab import LabError
from corosynclab.namespaces import missing_requirements
from corosynclab.node import PACKAGES
from devtools.lab.workers import in_parallel, interrupt_once

FAILED, CANNOT_START, INTERRUPTED = 1, 2, 130
SEEDS_LIMIT: Final = 100_000
"""The most seeds of one campaign, whose cases are all drawn before it starts."""
STATUSES: Final = "Exit status: 0 if the campaign passed, 1 if it failed, 2 if it could not start, 130 if it was interrupted."


class Result(NamedTuple):
    report: str = ""
    findings: Sequence[str] = ()
    """Why the case failed; empty if it passed."""
    details: Mapping[str, Any] = {}
    """Further fields for results.jsonl and the summary."""
    doubtful: bool = False
    """The case passed on an overloaded host, so it should be run again."""


class Case(NamedTuple):
    name: str
    arguments: str
    """The options that run this case alone."""
    run: Callable[[Path], Result]
    """Called in a new process, with an empty directory for the files that are worth keeping."""
    description: str = ""
    alone: bool = False
    """The case needs the host to itself."""


Records = dict[str, dict[str, Any]]
"""The lines of results.jsonl, by the name of their case."""


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected at least 1, got {text}")
    return int(text)


def minutes(text: str) -> float:
    if not 0 < float(text) < float("inf"):
        raise argparse.ArgumentTypeError(f"expected a positive number, got {text}")
    return float(text)


def _part(text: str) -> tuple[int, int]:
    number, _, parts = text.partition("/")
    if not (number.isdecimal() and parts.isdecimal() and 1 <= int(number) <= int(parts)):
        raise argparse.ArgumentTypeError(f"expected a fraction such as 2/5, got {text}")
    return int(number), int(parts)


def part_slice(count: int, number: int, parts: int) -> slice:
    """Return one of several contiguous parts of ``count`` items. ``number`` starts at 1."""
    return slice((number - 1) * count // parts, number * count // parts)


def _build(text: str) -> Path:
    if not Path(text, "corosyncd").is_dir():
        raise argparse.ArgumentTypeError(f"expected a directory that contains corosyncd, got {text}")
    return Path(text).resolve()


def parser(module: str, description: str | None, output: str, jobs: int = 1) -> argparse.ArgumentParser:
    """Return a parser with the options of every campaign."""
    new = argparse.ArgumentParser(prog=f"python -m {module}", description=description, epilog=STATUSES)
    new.add_argument("--jobs", type=positive, default=jobs, help="cases at a time (%(default)s)")
    new.add_argument("--output", "--results", type=Path, default=Path(output), help="for results and logs (%(default)s)")
    new.add_argument("--part", type=_part, default="1/1", metavar="N/PARTS", help="run only this share of the cases (1/1)")
    new.add_argument("--list", action="store_true", help="only print the cases")
    new.set_defaults(program=new.prog, packages=PACKAGES)
    return new


def add_build_option(to: argparse.ArgumentParser) -> None:
    to.add_argument("--packages", "--build", type=_build, default=PACKAGES, help="another checkout or build to test")


def seeds(firsts: Sequence[int], count: int) -> list[int]:
    """Return ``count`` consecutive seeds from each of ``firsts``. Exit with a message if they are too many."""
    if len(firsts) * count > SEEDS_LIMIT:
        print(f"error: expected at most {SEEDS_LIMIT} seeds, got {len(firsts) * count}", file=sys.stderr)
        sys.exit(CANNOT_START)
    return sorted({first + offset for first in firsts for offset in range(count)})


def repeat(options: argparse.Namespace, *names: str) -> str:
    """Return these options as a command line."""
    return " ".join(f"--{name} {getattr(options, name)}" for name in names)


def main(
    options: argparse.Namespace,
    cases: Sequence[Case],
    summarise: Callable[[Records], str | None] = lambda _records: None,
    prepare: Callable[[], object] = lambda: None,
) -> int:
    """Run the cases and return the exit status.

    ``prepare`` runs once, before the workers are forked. ``summarise`` prints totals, and may return a reason to fail.
    """
    cases = cases[part_slice(len(cases), *options.part)]
    if options.list:
        print(*(case.description or case.arguments for case in cases), sep="\n")
        return 0
    interrupt_once()
    try:
        if not cases:
            raise LabError("no case is selected")
        if missing := missing_requirements():
            raise LabError(f"a campaign needs {'; '.join(missing)}")
        prepare()
        records = _run(options, cases)
    except (LabError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return CANNOT_START
    except KeyboardInterrupt:
        print("Interrupted.", file=sys.stderr)
        return INTERRUPTED
    shortfall = summarise(records)
    failed = [record for record in records.values() if record["findings"]]
    print(f"{len(records) - len(failed)} of {len(records)} passed. Results and logs are in {options.output}.")
    if doubtful := [name for name, record in records.items() if record["doubtful"]]:
        print("Passed on an overloaded host, and worth running again:", *doubtful)
    for record in failed:
        print(f"{record['case']} failed: {'; '.join(record['findings'])}\n  Replay: {record['replay']}")
    if shortfall:
        print(f"Failed: {shortfall}")
    return FAILED if failed or shortfall else 0


def _run(options: argparse.Namespace, cases: Sequence[Case]) -> Records:
    output = options.output.resolve()
    build = "" if options.packages == PACKAGES else f" --packages {shlex.quote(str(options.packages))}"
    replay = {case.name: f"{options.program} {case.arguments}{build}" for case in cases}
    output.mkdir(parents=True, exist_ok=True)
    records: Records = {}
    with (output / "results.jsonl").open("a") as lines:
        for alone, jobs in ((False, options.jobs), (True, 1)):
            calls = {case.name: partial(_play, case, output) for case in cases if case.alone == alone}
            with closing(in_parallel(calls, jobs, lambda reason: Result(findings=[reason]))) as results:
                for name, result in results:
                    record = {"case": name, "replay": replay[name], "doubtful": result.doubtful}
                    line = json.dumps({**record, "findings": result.findings, **result.details})
                    print(line, file=lines, flush=True)
                    records[name] = json.loads(line)
                    print(result.report or f"{name}: {'FAILED' if result.findings else 'passed'}", flush=True)
    return {case.name: records[case.name] for case in cases}


def _play(case: Case, output: Path) -> Result:
    """Run a case in a new directory, since the files of an earlier failure may be hard to reproduce."""
    names = itertools.chain([case.name], (f"{case.name}.{number}" for number in itertools.count(2)))
    folder = next(output / name for name in names if not (output / name).exists())
    folder.mkdir()
    try:
        return case.run(folder)
    finally:
        with suppress(OSError):  # It is not empty.
            folder.rmdir()
