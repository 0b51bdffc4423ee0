"""``make bench``: compares pure corosyncd, compiled corosyncd and upstream, using the same C clients."""

from __future__ import annotations

import argparse
import importlib.util
import json
import subprocess
import sys
from pathlib import Path

from bench import command_line, profiler, report
from bench.figures import COMPILED, SIDES, USUAL, WINDOWS, rows
from bench.programs import MissingRequirement, compiled
from bench.run import run
from bench.trial import Plan

FULL = {"seconds": 3.0, "repeats": 5}
QUICK = {"seconds": 1.0, "repeats": 1}
IDLE_SECONDS = {True: 8.0, False: 15.0}
ROUND_TRIPS_A_SECOND = 1000
"""Round trips to measure per second of load. At 1 ms each, they take about as long as the other loads."""
FEWEST_ROUND_TRIPS = 100
"""A 99th percentile is meaningless with fewer samples."""
PYTHON_PACKAGES = ("msgpack", "posix_ipc", "rich", "setproctitle", "sysv_ipc", "yaml")


def main() -> None:
    """Run the benchmark and print the results."""
    options = _options()
    _check_requirements()
    py_spy = profiler.find() if options.profile else None
    with compiled() as programs:
        plan = _plan(options)
        samples, facts = run(programs, plan, _say)
        if py_spy is not None:
            _say(f"profile of a node: {options.profile}")
            profiler.record(py_spy, programs, plan.windows[0], options.sched_rr, options.profile)
    table = list(rows(samples, plan.sides))
    report.show(table, facts)
    if options.json is not None:
        chosen = {
            name: value for name, value in vars(options).items() if name not in ("json", "profile", "compiled", "libraries")
        }
        options.json.write_text(json.dumps(report.as_json(table, facts, chosen), indent=2, ensure_ascii=False) + "\n")


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="bench", description="Rings of corosyncd, pure and compiled, and of upstream, under the same C programs."
    )
    parser.add_argument(
        "--quick", action="store_true", help="about two minutes: short loads, one repeat, all clusters up at once"
    )
    parser.add_argument(
        "--compiled",
        type=command_line.compiled_build,
        metavar="FOLDER",
        help="where the compiled build is (make bench: build/compiled); else it is left out",
    )
    parser.add_argument(
        "--libraries", type=_checkout, metavar="FOLDER", help="also run the Python client with the libraries of this checkout"
    )
    parser.add_argument("--only", nargs="+", choices=SIDES, default=(), help="measure only these sides")
    parser.add_argument(
        "--rings",
        nargs="+",
        choices=[window.name for window in WINDOWS],
        default=[window.name for window in USUAL],
        help="the rings to measure (own-cores lan encrypted); all but own-cores and lan have three nodes on shared cores",
    )
    parser.add_argument("--seconds", type=command_line.seconds, help="of each load (3; quick: 1)")
    parser.add_argument(
        "--repeats",
        type=command_line.count,
        help="trials of each side in each setting; the table has median and range (5; quick: 1)",
    )
    command_line.add_scheduling_option(parser)
    parser.add_argument("--json", type=command_line.writable, metavar="FILE", help="write all samples there as well")
    parser.add_argument(
        "--profile",
        type=command_line.writable,
        nargs="?",
        const=Path("bench-profile.svg"),
        metavar="FILE",
        help="then profile a node of corosyncd under 64-byte messages with py-spy, as a flame graph (bench-profile.svg)",
    )
    options = parser.parse_args()
    defaults = QUICK if options.quick else FULL
    options.seconds = options.seconds or defaults["seconds"]
    options.repeats = options.repeats or int(defaults["repeats"])
    if COMPILED in options.only and options.compiled is None:
        parser.error("--only compiled needs --compiled FOLDER")
    return options


def _plan(options: argparse.Namespace) -> Plan:
    return Plan(
        sides=tuple(options.only) or tuple(side for side in SIDES if side != COMPILED or options.compiled),
        compiled=options.compiled or Path(),
        windows=tuple(window for window in WINDOWS if window.name in options.rings),
        repeats=options.repeats,
        together=options.quick,
        sched_rr=options.sched_rr,
        load_seconds=options.seconds,
        idle_seconds=IDLE_SECONDS[options.quick],
        round_trips=max(FEWEST_ROUND_TRIPS, round(options.seconds * ROUND_TRIPS_A_SECOND)),
        libraries=options.libraries,
    )


def _checkout(text: str) -> Path:
    path = Path(text).absolute()
    if not (path / "libcpg").is_dir():
        raise argparse.ArgumentTypeError(f"{text} does not contain libcpg")
    return path


def _check_requirements() -> None:
    missing = []
    packages = [name for name in PYTHON_PACKAGES if importlib.util.find_spec(name) is None]
    if packages:
        missing.append(f"the Python packages {', '.join(packages)} (make setup)")
    command_line.require_lab(*missing)
    if subprocess.run(["unshare", "--mount", "--net", "true"], capture_output=True, check=False).returncode != 0:
        raise MissingRequirement(
            "this needs the right to make network and mount namespaces (CAP_SYS_ADMIN, which many containers do not give)."
        )


def _say(text: str) -> None:
    print(f"bench: {text}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    command_line.run_main("bench", main)
