"""Argument types and signal handling that the benchmarks share."""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn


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


def run_main(main: Callable[[], int]) -> NoReturn:
    """Exit with the status of ``main``. SIGTERM and SIGINT raise SystemExit, so that the clusters are cleaned up."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))
    sys.exit(main())
