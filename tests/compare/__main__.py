"""Run generated scenarios on corosyncd, upstream and mixed rings, and fail where corosyncd does worse. Needs root."""

from __future__ import annotations

import argparse
import json
import shlex
import signal
import sys
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from corosynclab import LabError
from corosynclab.node import PACKAGES
from tests.compare.campaign import compare
from tests.compare.generator import draw
from tests.compare.ring import Build


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.compare", description=__doc__)
    parser.add_argument("--seed", type=int, nargs="+", default=[1], help="the first seed, or several (default: 1)")
    parser.add_argument("--scenarios", type=positive, default=1, help="consecutive seeds to run from each (default: 1)")
    parser.add_argument("--jobs", type=positive, default=3, help="scenarios at a time, each with 3 to 5 rings (default: 3)")
    parser.add_argument("--packages", type=Path, default=PACKAGES, help="another checkout of corosyncd to test")
    parser.add_argument("--output", type=Path, default=Path("build/compare"), help="for results.jsonl and logs (%(default)s)")
    parser.add_argument("--resume", action="store_true", help="take the results of earlier runs from results.jsonl")
    parser.add_argument("--list", action="store_true", help="only print the scenarios")
    return parser.parse_args()


def read_results(file: Path) -> dict[int, dict[str, Any]]:
    """The latest result of each seed, unless its scenario has changed since or it lacks the excused figures."""
    try:
        results = {result["seed"]: result for result in map(json.loads, file.read_text().splitlines())}
        return {seed: result for seed, result in results.items() if result["scenario"] == str(draw(seed)) and "excused" in result}
    except (ValueError, KeyError, TypeError) as error:
        raise LabError(f"{file} is damaged: {error}") from error


def campaign(seeds: list[int], options: argparse.Namespace) -> int:
    """Run the seeds, print a summary and return the exit status."""
    packages = options.packages.resolve()
    other_build = "" if packages == PACKAGES else f" --packages {shlex.quote(str(packages))}"
    options.output.mkdir(parents=True, exist_ok=True)
    file = options.output / "results.jsonl"
    with TemporaryDirectory(prefix="corosyncd-compare-") as folder, file.open("a") as lines:
        known = read_results(file) if options.resume else {}
        build = Build.prepare(packages, Path(folder))
        scenarios = [draw(seed) for seed in seeds if seed not in known or known[seed]["doubtful"]]
        with closing(compare(scenarios, build, options.jobs, options.output.resolve())) as results:
            for result in results:
                print(result.as_json(), file=lines, flush=True)
                known[result.scenario.seed] = json.loads(result.as_json())
                print(f"{result}\nReplay: python -m tests.compare --seed {result.scenario.seed}{other_build}\n", flush=True)
    failed = [seed for seed in seeds if known[seed]["findings"]]
    print(f"{len(seeds) - len(failed)} of {len(seeds)} scenarios passed. Results and logs are in {options.output}.")
    for seed in seeds:
        for excess in known[seed]["excused"]:
            print(f"Seed {seed} excused: {excess}")
    if doubtful := [seed for seed in seeds if known[seed]["doubtful"]]:
        print(f"Passed on an overloaded host, and run again by --resume: seeds {' '.join(map(str, doubtful))}")
    for seed in failed:
        print(f"Seed {seed} failed: {'; '.join(known[seed]['findings'])}")
    return 1 if failed else 0


def main() -> int:
    options = parse()
    seeds = sorted({first + offset for first in options.seed for offset in range(options.scenarios)})
    if options.list:
        print(*map(draw, seeds), sep="\n")
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Remove the labs, as after Ctrl-C.
    try:
        return campaign(seeds, options)
    except (LabError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("Interrupted; continue with --resume.", file=sys.stderr)
        return 130


if __name__ == "__main__":
    sys.exit(main())
