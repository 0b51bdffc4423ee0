"""The options and the error handling that the benchmarks share."""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path

from bench.programs import BenchError, MissingRequirement
from corosynclab import LabError
from corosynclab.namespaces import missing_requirements
from corosynclab.node import PACKAGES


def seconds(text: str) -> float:
    """Parse a duration."""
    value = float(text)
    if not 0 < value <= 3600:
        raise argparse.ArgumentTypeError(f"expected more than 0 and at most 3600 seconds, got {text}")
    return value


def count(text: str) -> int:
    """Parse a number of repeats."""
    value = int(text)
    if not 1 <= value <= 1000:
        raise argparse.ArgumentTypeError(f"expected an integer from 1 to 1000, got {text}")
    return value


def compiled_build(text: str) -> Path:
    """Parse the directory of a compiled build. With any other directory, the daemons would fall back to the checkout."""
    path = Path(text).absolute()
    if not any(path.glob("corosyncd__mypyc.*.so")):
        raise argparse.ArgumentTypeError(f"{text} is not a compiled build; create one with make build/compiled")
    return path


def writable(text: str) -> Path:
    """Parse the name of an output file."""
    path = Path(text).absolute()
    if path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK):
        raise argparse.ArgumentTypeError(f"{text} cannot be written")
    return path


def add_comparison_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of a benchmark that compares one build with upstream."""
    parser.add_argument(
        "--compiled", type=compiled_build, metavar="FOLDER", help="the compiled build (default: this checkout, pure)"
    )
    parser.add_argument("--repeats", type=count, default=5, help="runs of each daemon in each situation (5)")


def add_scheduling_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--sched-rr",
        choices=("yes", "no", "auto"),
        default="auto",
        help="system.sched_rr of both daemons; auto leaves each at its default (auto)",
    )


def switch_to_build(build: Path) -> None:
    """Run this benchmark again with the packages of another build, so that it and its children use that build's libraries."""
    if build.resolve() != PACKAGES:
        if not (build / "corosyncd").is_dir():
            raise MissingRequirement(f"{build} is not a build; create one with make build/compiled.")
        path = f"{build.resolve()}{os.pathsep}{Path(__file__).parents[1]}"
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], os.environ | {"PYTHONSAFEPATH": "1", "PYTHONPATH": path})


def require_lab(*also_missing: str) -> None:
    """Raise MissingRequirement if a lab in namespaces cannot run, or if anything else is missing."""
    if missing := [*missing_requirements(), *also_missing]:
        raise MissingRequirement(f"this needs {'; '.join(missing)}.")


def run_main(name: str, main: Callable[[], None]) -> None:
    """Run a benchmark. Exit with 1 if it fails, and with 2 if a requirement is missing.

    SIGTERM and SIGINT raise SystemExit, so that the clusters are cleaned up.
    """
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))
    try:
        main()
    except (MissingRequirement, BenchError, LabError) as error:
        print(f"{name}: {error}", file=sys.stderr)
        sys.exit(2 if isinstance(error, MissingRequirement) else 1)
