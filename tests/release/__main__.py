"""Run the checks that are too slow for CI. Needs root on Debian 12 or 13, PyPI, conda-forge and the git history.

Downloads and root file systems are kept in $RELEASE_CACHE (default: /var/cache/corosyncd-release-check).
"""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import time

from tests.release.cache import CHECKOUT
from tests.release.steps import NOT_IN_DEBIAN, STEPS


def is_present(name):
    if name in NOT_IN_DEBIAN:
        return shutil.which(name) is not None
    query = ["dpkg-query", "--show", "--showformat=${db:Status-Status}", name]
    return subprocess.run(query, capture_output=True, text=True, check=False).stdout == "installed"


def missing(names):
    """Return what the operator must do before these steps can run."""
    if os.geteuid() != 0 or shutil.which("dpkg-query") is None:
        return ["run this as root on Debian"]
    absent = sorted(need for need in {need for name in names for need in STEPS[name].needs} if not is_present(need))
    packages = [need for need in absent if need not in NOT_IN_DEBIAN]
    advice = [f"{need} is missing: {NOT_IN_DEBIAN[need]}" for need in absent if need in NOT_IN_DEBIAN]
    return advice + ([f"packages are missing: apt-get install {' '.join(packages)}"] if packages else [])


def run(name):
    """Run a step, and return whether it passed and its line of the summary."""
    print(f"\n== {name}", flush=True)
    start = time.monotonic()
    program, *arguments = shlex.split(STEPS[name].command)
    passed = (
        subprocess.run([sys.executable if program == "python" else program, *arguments], cwd=CHECKOUT, check=False).returncode
        == 0
    )
    return passed, f"{name:12}{'passed' if passed else 'FAILED'}{time.monotonic() - start:6.0f} s"


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.release", description=__doc__)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"any of {', '.join(STEPS)} (default: all)")
    names = parser.parse_args().steps or list(STEPS)
    if unknown := [name for name in names if name not in STEPS]:
        parser.error(f"unknown step {unknown[0]}; the steps are {', '.join(STEPS)}")
    if advice := missing(names):
        parser.exit(2, "".join(f"{line}\n" for line in advice))
    results = [run(name) for name in names]
    print("", *(line for _, line in results), sep="\n")
    return 0 if all(passed for passed, _ in results) else 1


if __name__ == "__main__":
    sys.exit(main())
