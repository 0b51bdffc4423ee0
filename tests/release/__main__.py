"""Run the checks that are too slow for CI. Needs root on Debian 12 or 13, PyPI, conda-forge and the git history.

Results go to tests/release/ledger.jsonl, and a piece runs again only if it has failed or its inputs have changed.
Exit status: 0 if every selected piece has passed, 1 if one has failed, 2 for a missing requirement, 3 if some are still stale.
Downloads and root file systems are kept in $RELEASE_CACHE (default: /var/cache/corosyncd-release-check).
"""

import argparse
import math
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from itertools import groupby

from corosynclab.runner import minutes
from corosynclab.workers import interrupt_once
from tests.release.cache import CHECKOUT
from tests.release.inputs import Tree
from tests.release.ledger import FAILED, FLAKY, PASSED, Ledger
from tests.release.steps import NOT_IN_DEBIAN, STEPS, VARIABLES, pieces

PIECE_SECONDS = 600
CLEANUP_SECONDS = 120
ENVIRONMENT = dict.fromkeys(("PYTEST_ADDOPTS", "MAKEFLAGS", "PYTHONDONTWRITEBYTECODE"), "") | {"COROSYNCD_FORBID_SKIPS": "1"}
"""A result must mean that the whole piece has run, whatever the caller's shell has set."""


def is_present(name):
    if name in VARIABLES:
        return os.path.isfile(os.environ.get(name, ""))
    if name in NOT_IN_DEBIAN:
        return shutil.which(name) is not None
    query = ["dpkg-query", "--show", "--showformat=${db:Status-Status}", name]
    return subprocess.run(query, capture_output=True, text=True, check=False).stdout == "installed"


def missing(due):
    """Return what the operator must do before these pieces can run."""
    if not (needs := {need for piece in due for need in piece.step.needs}):
        return []
    if os.geteuid() != 0 or shutil.which("dpkg-query") is None:
        return ["run this as root on Debian"]
    absent = sorted(need for need in needs if not is_present(need))
    packages = [need for need in absent if need not in NOT_IN_DEBIAN | VARIABLES]
    advice = [f"{need} is missing: {NOT_IN_DEBIAN[need]}" for need in absent if need in NOT_IN_DEBIAN]
    advice += [f"set {need} to {VARIABLES[need]}" for need in absent if need in VARIABLES]
    return advice + ([f"packages are missing: apt-get install {' '.join(packages)}"] if packages else [])


def execute(command, root, seconds):
    """Return whether the command passed. Raises TimeoutExpired or KeyboardInterrupt, once it has removed its labs."""
    program, *arguments = shlex.split(command)
    words = [sys.executable if program == "python" else program, *arguments]
    with subprocess.Popen(
        words, cwd=root, env=os.environ | ENVIRONMENT, stdin=subprocess.DEVNULL, start_new_session=True
    ) as process:
        try:
            return process.wait(seconds) == 0
        finally:
            for number in (signal.SIGINT, signal.SIGKILL):
                with suppress(subprocess.TimeoutExpired):
                    if process.poll() is None:
                        os.killpg(process.pid, number)
                        process.wait(CLEANUP_SECONDS)


def run(due, ledger, root, seconds):
    """Run and record the pieces that fit into the time, judging by their last runs."""
    deadline = time.monotonic() + seconds
    for piece in due:
        began, last = time.monotonic(), ledger.entries.get(piece.name)
        if began + (last.seconds if last else 0) >= deadline:
            print(f"{piece.name} does not fit into the remaining time.")
            continue
        before = Tree(root)
        print(f"\n== {piece.name} ({ledger.state(piece, before)}): {piece.command}", flush=True)
        passed = execute(piece.command, root, deadline - began)
        if len({tree.digest(tree.inputs(piece.command, piece.step.reads)) for tree in (before, Tree(root))}) == 1:
            ledger.record(piece, before, passed, time.monotonic() - began)
        else:
            print(f"{piece.name} is not recorded, because its inputs changed while it ran.")


def report(selected, ledger, tree):
    """Print each run of pieces that are in the same state, and return the exit status."""
    states = {piece.name: ledger.state(piece, tree) for piece in selected}
    times = {name: ledger.entries[name].seconds for name in states if name in ledger.entries}
    print()
    for (_, state), group in groupby(states, lambda name: (name.partition("/")[0], states[name])):
        first, *rest = group
        label = first + (f"-{rest[-1].partition('/')[2]}" if rest else "")
        took = f"{sum(times[name] for name in (first, *rest))} s" if first in times else ""
        print(f"{label:18}{took:>8}  {state}")
    if slow := [name for name, seconds in times.items() if seconds > PIECE_SECONDS]:
        print("Longer than ten minutes; split them unless the cache was empty:", *slow)
    passed = sum(state in (PASSED, FLAKY) for state in states.values())
    print(f"{passed} of {len(states)} pieces have passed.")
    return 1 if FAILED in states.values() else 0 if passed == len(states) else 3


def main(root=CHECKOUT, steps=STEPS):
    parser = argparse.ArgumentParser(prog="python -m tests.release", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="STEP[/PIECE]", help=f"any of {', '.join(steps)} (default: all)")
    parser.add_argument("--status", action="store_true", help="only print what has passed, and what is stale and why")
    parser.add_argument("--minutes", type=minutes, default=math.inf, help="stop after this time")
    parser.add_argument("--again", action="store_true", help="also run what has passed, as after an upgrade of Corosync")
    options = parser.parse_args()
    named = {name: [each for each in pieces(steps) if f"{each.name}/".startswith(f"{name}/")] for name in options.names or steps}
    if unknown := [name for name in named if not named[name]]:
        parser.error(f"unknown step {unknown[0]}; the steps are {', '.join(steps)}")
    selected = {piece.name: piece for found in named.values() for piece in found}.values()
    try:
        ledger, tree = Ledger(root / "tests/release/ledger.jsonl"), Tree(root)
        states = {piece.name: ledger.state(piece, tree) for piece in selected}
    except (ValueError, SyntaxError) as error:
        parser.exit(2, f"{error}\n")
    except subprocess.CalledProcessError as error:
        parser.exit(2, f"the release check needs a git checkout: {error.stderr}")
    if options.status:
        return report(selected, ledger, tree)
    # A failure on unchanged inputs comes last, so that it cannot use up the time of every run.
    due = [piece for piece in selected if options.again or states[piece.name] not in (PASSED, FLAKY)]
    due.sort(key=lambda piece: states[piece.name] == FAILED)
    if advice := missing(due):
        parser.exit(2, "".join(f"{line}\n" for line in advice))
    if options.again:
        ledger.expire(name for name in states if states[name] in (PASSED, FLAKY))
    interrupt_once()
    try:
        run(due, ledger, root, 60 * options.minutes)
    except (KeyboardInterrupt, subprocess.TimeoutExpired):
        print("\nStopped. The next run continues with this piece.")
    return report(selected, ledger, Tree(root))


if __name__ == "__main__":
    sys.exit(main())
