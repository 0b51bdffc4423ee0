"""Makes processes compete with busy loops for a small share of one CPU, so that the rest of the host is spared. Needs root."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

from corosynclab.waiting import LabError, wait_until

CGROUPS: Final = Path("/sys/fs/cgroup")
LOOPS: Final = 16
NICE: Final = -20
LIMITS: Final = {"cpu.max": "10000 100000", "cpu.cfs_quota_us": "10000", "cpu.rt_runtime_us": "100000"}
"""A tenth of a CPU for ordinary processes, in either cgroup version, and another for real-time ones if the kernel rations it."""
_LOOP: Final = "read go && while kill -0 $PPID; do :; done"
"""Spins only once it has been confined, and only while its parent lives."""


@contextmanager
def overloaded(pids: Collection[int]) -> Iterator[None]:
    """Overload these processes, which must be in the caller's cgroup or the root. Raises LabError."""
    with ExitStack() as stack:
        try:
            root, home = _hierarchy()
            group, cpus = Path(mkdtemp(prefix="corosynclab-", dir=root)), os.sched_getaffinity(0)
            stack.callback(_remove, group, home, cpus)
            limits = [name for name in LIMITS if (group / name).exists()]
            if not limits:
                raise LabError(f"an overload needs the cpu controller in {root}")
            for name in limits:
                (group / name).write_text(LIMITS[name])
            loops = []
            for _ in range(LOOPS):
                loops.append(stack.enter_context(subprocess.Popen(["sh", "-c", _LOOP], stdin=subprocess.PIPE, bufsize=0)))
            for loop in loops:
                stack.callback(loop.kill)
                os.setpriority(os.PRIO_PROCESS, loop.pid, NICE)
            for pid in (*pids, *(loop.pid for loop in loops)):
                _move(pid, group, {max(cpus)})
            for loop in loops:
                assert loop.stdin is not None
                loop.stdin.write(b"\n")
        except OSError as error:
            raise LabError(f"cannot confine an overload to a cgroup: {error}") from error
        yield


def _hierarchy() -> tuple[Path, Path]:
    """Return the cpu controller's root cgroup, and the one to which processes return after the overload."""
    if (CGROUPS / "cpu" / "tasks").exists():
        return CGROUPS / "cpu", CGROUPS / "cpu"  # Only the root is sure to admit real-time processes.
    return CGROUPS, CGROUPS / Path("/proc/self/cgroup").read_text().rpartition("::/")[2].strip()


def _move(pid: int, group: Path, cpus: set[int]) -> None:
    with suppress(ProcessLookupError, FileNotFoundError):  # The process may exit at any time.
        (group / "cgroup.procs").write_text(str(pid))
        for thread in os.listdir(f"/proc/{pid}/task"):
            os.sched_setaffinity(int(thread), cpus)


def _remove(group: Path, home: Path, cpus: set[int]) -> None:
    def evacuate() -> bool:
        pids = (group / "cgroup.procs").read_text().split()
        for pid in pids:
            _move(int(pid), home, cpus)
        return not pids

    wait_until(evacuate, f"{group} to become empty")
    with suppress(OSError):  # The kernel frees the real-time ration of a removed group only later.
        (group / "cpu.rt_runtime_us").write_text("0")
    group.rmdir()
