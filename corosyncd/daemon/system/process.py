"""Process settings: title, death with the parent, signals, priority, locked memory, CPU time.

Sources: prctl(2), sched(7), mlockall(2), mallopt(3), proc(5).
"""

from __future__ import annotations

import ctypes
import os
import resource
import signal
from contextlib import suppress
from pathlib import Path
from typing import Final

CGROUPS: Final = Path("/sys/fs/cgroup")

_PR_SET_PDEATHSIG: Final = 1
_PR_SET_THP_DISABLE: Final = 41
_MCL_CURRENT: Final = 1
_MCL_FUTURE: Final = 2
_MCL_ONFAULT: Final = 4
_M_TRIM_THRESHOLD: Final = -1
_M_TOP_PAD: Final = -2
_M_MMAP_THRESHOLD: Final = -3
_HEAP_KEPT: Final = 32 << 20
"""Bytes of free heap that a process retains. This is also the largest M_MMAP_THRESHOLD that glibc accepts."""
_HEAP_STEP: Final = 1 << 20
_USER_TIME: Final = 10
_SYSTEM_TIME: Final = 11
"""Field indices in /proc/PID/stat, counted from the field after the state."""
_TICKS: Final = os.sysconf("SC_CLK_TCK")
_libc = ctypes.CDLL(None, use_errno=True)

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)
SIGNALS: Final = (*STOP_SIGNALS, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)
"""Signals that only the executive handles. Terminals, init systems and tools often send them to all of a daemon's processes."""


def check(result: int) -> None:
    """Raise OSError from errno if a C library function has returned a non-zero result."""
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


def set_title(role: str, name: str = "") -> None:
    """Show the process as ``corosyncd: <role>``, or as ``<name>: <role>``.

    killall(1) and pidof(8) look for ``name`` in the thread's name, and crmsh in the first word of the command line.
    """
    from setproctitle import setproctitle, setthreadtitle

    setproctitle(f"{name or 'corosyncd'}: {role}")
    if name:
        setthreadtitle(name)


def die_with_parent(parent: int) -> None:
    """Have the kernel kill this process when its parent exits. Exit immediately if ``parent`` is already gone."""
    check(_libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0))
    if os.getppid() != parent:
        os._exit(0)


def outlive_parent() -> None:
    """Undo ``die_with_parent``. The parent's death sends SIGCONT instead, so that even a stopped process can clean up."""
    check(_libc.prctl(_PR_SET_PDEATHSIG, signal.SIGCONT, 0, 0, 0))


def ignore_stop_signals() -> None:
    """Ignore SIGNALS, which only the executive handles."""
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def set_realtime(pid: int) -> None:
    """Give a process the highest priority of SCHED_RR. Raises OSError.

    Its children do not inherit the priority.
    """
    priority = os.sched_get_priority_max(os.SCHED_RR)
    os.sched_setscheduler(pid, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(priority))


def runs_in_real_time() -> bool:
    """Return whether this process has a real-time priority."""
    try:
        return os.sched_getparam(0).sched_priority > 0
    except OSError:  # musl does not implement it.
        return False


def move_to_root_cgroup() -> None:
    """Move to the root cgroup, the only one in which some kernels allow real-time scheduling. Raises OSError.

    Source: docs/protocol/configuration.md §19.6.
    """
    version_1 = CGROUPS / "cpu"
    file = version_1 / "tasks" if (version_1 / "cpu.rt_runtime_us").exists() else CGROUPS / "cgroup.procs"
    file.write_text(str(os.getpid()))


def runnable_cpu_time(pid: int) -> float | None:
    """Return the CPU seconds used by a runnable process, or None if it is sleeping, stopped or gone."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            state, *numbers = file.read().rpartition(b") ")[2].split()
    except OSError:
        return None
    return (int(numbers[_USER_TIME]) + int(numbers[_SYSTEM_TIME])) / _TICKS if state == b"R" else None


def keep_heap() -> None:
    """Make the C library retain the heap memory used for large messages. Processes forked later inherit the setting.

    By default it returns every block of 128 KiB or more to the kernel, and the next one incurs a page fault per 4 KiB.
    """
    if not hasattr(_libc, "mallopt"):  # musl has no mallopt.
        return
    for option, size in ((_M_MMAP_THRESHOLD, _HEAP_KEPT), (_M_TRIM_THRESHOLD, _HEAP_KEPT), (_M_TOP_PAD, _HEAP_STEP)):
        _libc.mallopt(option, size)


def lift_memory_lock_limit() -> None:
    """Remove the limit on the locked memory of this process and its children, if that is permitted."""
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))


def lock_memory() -> str:
    """Lock this process's pages in memory as they are first touched. Return the reason if they are not locked.

    Under a finite limit nothing is locked, as in upstream's ``corosync_mlockall``, because allocations beyond it would fail.
    Locking up front would copy the pages that the processes share, and make all of each engine link resident.
    """
    if resource.getrlimit(resource.RLIMIT_MEMLOCK)[0] != resource.RLIM_INFINITY:
        return "RLIMIT_MEMLOCK cannot be raised to unlimited"
    _libc.prctl(_PR_SET_THP_DISABLE, 1, 0, 0, 0)  # A transparent huge page would pin 2 MiB of a barely used heap.
    return os.strerror(ctypes.get_errno()) if _libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT) else ""


def raise_descriptor_limit(wanted: int) -> None:
    """Raise the descriptor limit of this process and its children to ``wanted``, or as far as the hard limit allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard if hard == resource.RLIM_INFINITY else max(wanted, hard)))
        except (OSError, ValueError):  # Not permitted to raise the hard limit.
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
