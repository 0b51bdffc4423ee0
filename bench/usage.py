"""The combined CPU time and memory usage of a node's processes (proc(5))."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Collection
from pathlib import Path

_TICKS = os.sysconf("SC_CLK_TCK")
_UTIME = 11
"""Index of utime among the fields after the command name in /proc/pid/stat. stime, cutime and cstime follow."""


def _ticks(pid: int, *, with_children: bool = False) -> int:
    behind_command = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, behind_command[_UTIME : _UTIME + (4 if with_children else 2)]))


def processor_time(pids: Collection[int]) -> float:
    """Return the total CPU seconds used by these processes and their terminated children."""
    return sum(_ticks(pid, with_children=True) for pid in pids) / _TICKS


def exact_processor_time(pids: Collection[int]) -> float:
    """Return the CPU seconds of these processes' living threads, to the nanosecond."""
    return sum(int(path.read_text().split()[0]) for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def _used(pids: Collection[int]) -> dict[int, int]:
    used = {}
    for pid in pids:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The process may have exited since it was listed.
            used[pid] = _ticks(pid)
    return used


def processor_share(groups: Callable[[], Collection[Collection[int]]], seconds: float) -> list[float]:
    """Return each process group's CPU usage over the next ``seconds``, in per cent of one core.

    ``groups`` is called before and after, so processes that start in the interval are counted; those that exit in it are not.
    """
    started = time.monotonic()
    before = [_used(group) for group in groups()]
    time.sleep(seconds)
    after = [_used(group) for group in groups()]
    lasted = time.monotonic() - started
    pairs = zip(before, after, strict=True)
    ticks = [sum(used - earlier.get(pid, 0) for pid, used in later.items()) for earlier, later in pairs]
    return [100 * each / _TICKS / lasted for each in ticks]


def proportional_set_size(pids: Collection[int]) -> int:
    """Return the total PSS of these processes in bytes, which counts shared pages proportionally."""
    total = 0
    for pid in pids:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
            total += sum(int(line.split()[1]) * 1024 for line in lines if line.startswith("Pss:"))
    return total


def peak_mebibytes(pid: int) -> int:
    """Return the most resident memory that a process has had."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10
