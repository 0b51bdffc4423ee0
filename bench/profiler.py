"""Profiles all processes of a corosyncd node under load, with py-spy."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

from bench.figures import PURE, Window
from bench.programs import BenchError, MissingRequirement, Programs
from bench.trial import SENDER, SMALL, cluster, run_load
from corosynclab import DEADLINE

SECONDS: Final = 5
MARGIN: Final = 2
"""Seconds by which the load outlasts the profile, to allow for py-spy's startup."""


def find() -> str:
    """Return the path of py-spy, looking next to the interpreter and then on PATH. Raises MissingRequirement."""
    beside = Path(sys.executable).parent / "py-spy"
    found = str(beside) if beside.exists() else shutil.which("py-spy")
    if found is None:
        raise MissingRequirement(f"--profile needs py-spy: install it by {sys.executable} -m pip install py-spy.")
    return found


def record(py_spy: str, programs: Programs, window: Window, sched_rr: str | None, output: Path) -> None:
    """Write a flame graph of a node that is sending 64-byte messages. Raises BenchError, LabError."""
    with cluster(PURE, window, sched_rr) as ring:
        ring.wait_formed()
        daemon = ring.lab[SENDER].process
        assert daemon is not None
        selection = ("--pid", str(daemon.pid), "--subprocesses", "--duration", str(SECONDS))
        command = [py_spy, "record", *selection, "--format", "flamegraph", "--output", str(output)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as recorder:
            try:
                run_load(ring, programs, "throughput", SMALL, SECONDS + MARGIN)
                said, _ = recorder.communicate(timeout=DEADLINE)
            finally:
                recorder.kill()
    if recorder.returncode != 0 or not output.exists():
        raise BenchError(f"py-spy ended with {recorder.returncode}\n{said}")
