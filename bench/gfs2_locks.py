"""The rate of POSIX locks on GFS2, which dlm_controld orders through a process group: ``python -m bench.gfs2_locks``.

Each daemon gets a cluster of three User-Mode Linux hosts (docs/internals/verification.md), and the two are measured in turn.
System calls are about ten times slower there than on hardware, so only the ratio is of use.
"""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from bench import command_line
from bench.programs import BenchError, require_programs
from bench.report import ratio_row

GUESTS: Final = (sys.executable, "-m", "tests.release.guests")
LOADS: Final = {"on one node": ("node2",), "contended by three nodes": ("node1", "node2", "node3")}
LOCKER: Final = """
import fcntl, sys, time
seconds, count = float(sys.argv[1]), 0
with open("/mnt/bench", "a") as file:
    began = time.monotonic() + 1  # A second at each end is not counted, since the hosts do not start together.
    while (elapsed := time.monotonic() - began) < seconds + 1:
        fcntl.lockf(file, fcntl.LOCK_EX)
        fcntl.lockf(file, fcntl.LOCK_UN)
        count += 0 <= elapsed < seconds
print(count / seconds)
"""


def run(cluster: Path, host: str, script: str) -> str:
    """Return the output of a script on a guest. Raises BenchError."""
    done = subprocess.run([*GUESTS, cluster, "run", host, script], capture_output=True, text=True, check=False)
    if done.returncode:
        raise BenchError(f"{cluster.name}, {host}: {done.stdout}{done.stderr}")
    return done.stdout


@contextmanager
def booted(daemon: str, build: Path | None) -> Iterator[Path]:
    """Yield the folder of an idle cluster that has GFS2 mounted. Raises BenchError."""
    with TemporaryDirectory() as parent:
        cluster = Path(parent, daemon)
        command = [*GUESTS, str(cluster), "up", "three-power", f"--daemon={daemon}", *([f"--build={build}"] if build else [])]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as rack:
            try:
                assert rack.stdout is not None
                if not rack.stdout.readline():
                    raise BenchError(f"the guests for {daemon} did not start")
                run(cluster, "node1", "crm_resource -r writer --meta -p target-role -v Stopped; crm_resource --wait")
                if build:
                    run(cluster, "node1", "grep 'runs compiled' /var/log/corosync/corosync.log")
                yield cluster
            finally:
                rack.terminate()


def rate(cluster: Path, hosts: Sequence[str], seconds: float) -> float:
    """Return how often per second the hosts together take and release one lock."""
    script = shlex.join(["python3", "-ISc", LOCKER, str(seconds)])
    with ThreadPoolExecutor() as pool:
        return sum(pool.map(lambda host: float(run(cluster, host, script)), hosts))


def main() -> None:
    """Print a table."""
    parser = argparse.ArgumentParser(prog="bench.gfs2_locks", description=(__doc__ or "").splitlines()[0])
    command_line.add_comparison_options(parser)
    parser.add_argument("--seconds", type=command_line.seconds, default=2.0, help="of each run (2)")
    options = parser.parse_args()
    has_kernel = Path(os.environ.get("UML_ROOT") or "/", "usr/bin/linux.uml").exists()
    command_line.require_lab(*([] if has_kernel else ["the package user-mode-linux"]))
    require_programs(mmdebstrap="mmdebstrap", mke2fs="e2fsprogs")
    with ExitStack() as stack:
        clusters = [stack.enter_context(booted(*side)) for side in (("corosyncd", options.compiled), ("corosync", None))]
        print("| Locks per second | corosyncd | Corosync | Ratio |\n|---|--:|--:|--:|")
        for label, hosts in LOADS.items():
            runs = [[rate(cluster, hosts, options.seconds) for cluster in clusters] for _ in range(options.repeats)]
            print(ratio_row(label, runs), flush=True)


if __name__ == "__main__":
    command_line.run_main("bench.gfs2_locks", main)
