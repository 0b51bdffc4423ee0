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
from typing import NamedTuple

from tests.release.cache import CHECKOUT

PYTEST = "pytest --timeout 7200 --tb short tests/release/"
LAB = ("corosync", "iproute2", "nftables")
MACHINES = ("mmdebstrap", "systemd-container")
EMULATOR = ("mmdebstrap", "cpio", "kmod", "python3-pip")
COMPILER = ("gcc", "libc6-dev", "make")
CLUSTER_STACK = ("systemd", "pacemaker", "pacemaker-cli-utils", "resource-agents", "corosync-qdevice", "corosync-qnetd")
NOT_IN_DEBIAN = {
    "herd7": "install herdtools7, for example with `opam install herdtools7`",
    "micromamba": "install it from conda-forge",
}


class Step(NamedTuple):
    module: str
    """What ``python -m`` runs."""
    needs: tuple[str, ...]
    """Debian packages, and programs of NOT_IN_DEBIAN."""


STEPS = {
    "barriers": Step(f"{PYTEST}test_barriers.py", ("herd7",)),
    "upgrade": Step(f"{PYTEST}test_upgrade.py", LAB),
    "debian12": Step(f"{PYTEST}test_debian.py -k bookworm", MACHINES),
    "debian13": Step(f"{PYTEST}test_debian.py -k trixie", MACHINES),
    "install": Step(f"{PYTEST}test_install.py", (*COMPILER, *MACHINES, "python3-venv", "micromamba")),
    "python3.14": Step(f"{PYTEST}test_pythons.py -k conda", (*COMPILER, "micromamba")),
    "oldest": Step(f"{PYTEST}test_pythons.py -k oldest", (*COMPILER, "micromamba")),
    "musl": Step(
        f"{PYTEST}test_pythons.py -k musl",
        (*COMPILER, "mmdebstrap", "musl-tools", "patchelf", "automake", "libtool", "libltdl-dev"),
    ),
    "aarch64": Step(f"{PYTEST}test_emulated.py -k aarch64", (*EMULATOR, "qemu-system-arm")),
    "watchdog": Step(f"{PYTEST}test_emulated.py -k watchdog", (*EMULATOR, "qemu-system-x86")),
    "failover": Step("pytest tests/interop/test_systemd.py -k failover_time", (*LAB, "systemd")),
    "fencing": Step(f"{PYTEST}test_fencing.py", (*LAB, *CLUSTER_STACK)),
    "reload": Step("tests.reconfigure.differential --steps 20 --seed 1", LAB),
    "changes": Step("tests.changes --steps 30 --seed 1", (*LAB, "openssh-server", "corosync-qdevice", "corosync-qnetd")),
    "soak": Step("tests.chaos.soak --minutes 1 --seed 1", (*LAB, *COMPILER, "libcpg-dev")),
}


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
    passed = subprocess.run([sys.executable, "-m", *shlex.split(STEPS[name].module)], cwd=CHECKOUT, check=False).returncode == 0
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
