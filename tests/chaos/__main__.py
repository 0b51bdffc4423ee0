"""Rings of real daemons under random faults: ``make chaos``, or ``python -m tests.chaos --help``.

It has the same requirements as ``make interop``. Exit status: 0 if every property held, 1 if one was violated, 2 for a missing
requirement or an invalid command line.
"""

from __future__ import annotations

import argparse
import itertools
import signal
import sys
from pathlib import Path
from random import SystemRandom
from types import FrameType
from typing import NoReturn

from corosynclab import LabError
from corosynclab.namespaces import missing_requirements
from tests.chaos.trial import TOTEM, Outcome, Plan, Trial

EXIT_VIOLATED, EXIT_MISSING = 1, 2
NODES_LIMIT = 16
SHOWN_LIMIT = 8


def main() -> int:
    """Run the trial and print its results."""
    options = _options()
    plan = Plan(options.seed, options.minutes, options.corosyncd, options.upstream, options.transport)
    again = (
        f"python -m tests.chaos --seed {plan.seed} --corosyncd {plan.corosyncd} --upstream {plan.upstream} "
        f"--transport {plan.transport} --minutes {plan.minutes:g}"
    )
    return run(Trial, plan, options.results, again)


def run(kind: type[Trial], plan: Plan, results: Path, again: str) -> int:
    """Run a trial, print its outcome and return the exit status. ``again`` is the command that repeats it."""
    missing = missing_requirements()
    if missing:
        print(f"chaos: needs {'; '.join(missing)}", file=sys.stderr)
        return EXIT_MISSING
    signal.signal(signal.SIGTERM, _terminated)  # Raise an exception, so that cleanup runs.
    results = _unused(results / f"seed-{plan.seed}")
    nodes = f"{plan.corosyncd} corosyncd nodes, {plan.upstream} upstream nodes"
    print(f"seed {plan.seed}: {nodes}, {plan.transport}, {plan.minutes:g} minutes", flush=True)
    try:
        outcome = kind(plan, results, lambda text: print(text, flush=True)).run()
    except LabError as error:
        print(f"chaos: {error}", file=sys.stderr)
        return EXIT_VIOLATED
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    _show(outcome)
    if not outcome.violations:
        return 0
    for text in outcome.violations[:SHOWN_LIMIT]:
        print(f"violated: {text}")
    print(*outcome.excerpts, sep="\n")
    print(f"{len(outcome.violations)} violations; seed {plan.seed}: {again}\nhistories, faults and logs: {results}")
    return EXIT_VIOLATED


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="chaos", description="Rings of real daemons under random faults.")
    parser.add_argument("--minutes", type=float, default=30.0, help="duration of the random faults (30)")
    parser.add_argument("--seed", type=int, default=None, help="of the faults and the load (default: drawn, and printed)")
    parser.add_argument("--corosyncd", type=int, default=5, help="corosyncd nodes (5)")
    parser.add_argument("--upstream", type=int, default=0, help="upstream nodes (0)")
    parser.add_argument("--transport", choices=TOTEM, default="knet", help="udpu or udp, in clear, or encrypted knet (knet)")
    parser.add_argument(
        "--results", type=Path, default=Path("chaos-results"), help="where to keep histories and logs of a violation"
    )
    options = parser.parse_args()
    if options.seed is None:
        options.seed = SystemRandom().randrange(1 << 32)
    if (
        options.minutes <= 0
        or min(options.corosyncd, options.upstream) < 0
        or not 2 <= options.corosyncd + options.upstream <= NODES_LIMIT
    ):
        parser.error(f"minutes must be above 0, and there must be 2 to {NODES_LIMIT} nodes")
    return options


def _unused(path: Path) -> Path:
    """Return the path, with a numeric suffix if it exists, so that earlier results are not overwritten."""
    names = itertools.chain([path], (path.with_name(f"{path.name}.{number}") for number in itertools.count(2)))
    return next(name for name in names if not name.exists())


def _show(outcome: Outcome) -> None:
    faults = ", ".join(f"{count} × {kind}" for kind, count in outcome.faults.most_common())
    print(f"faults: {outcome.faults.total()} ({faults}); {outcome.left_out.total()} found their target down and were left out")
    messages = f"messages sent {outcome.sent}, delivered {outcome.delivered}"
    print(f"programs: {outcome.programs}; {messages}; membership changes told {outcome.changes}")
    print(f"rings: {outcome.rings}; longest time in which two nodes believed in quorum apart: {outcome.overlap_seconds:.2f} s")
    print(f"quorum replies, each checked against the executive's pauses: {outcome.replies}")
    if outcome.cycles:
        print(f"knet sequence cycles by node: {', '.join(f'{cycles:.1f}' for cycles in outcome.cycles)}")
    if outcome.gave_up:
        print(f"nodes that ended after repeated deaths of their engines: {outcome.gave_up}")
    print(f"largest growth of a process: {outcome.growth}")
    for known_bug, count in outcome.excused.items():
        print(f"excused at upstream nodes: {count} × {known_bug}")


def _terminated(number: int, frame: FrameType | None) -> NoReturn:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main())
