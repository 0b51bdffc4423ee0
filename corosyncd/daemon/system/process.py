"""Process settings: title, death with the parent, signals, priority, locked memory, CPU time.

Sources: prctl(2), sched(7), mlockall(2), mallopt(3), proc(5).
"""

from __future__ import annotations

import ctypes
import os
import resource
import signal
from pathlib import Path
from typing import Final

CGROUPS: Final = Path("/sys/fs/cgroup")

_PR_SET_PDEATHSIG: Final = 1
_MCL_CURRENT: Final = 1
_MCL_FUTURE: Final = 2
_MCL_ONFAULT: Final = 4
_M_TRIM_THRESHOLD: Final = -1
_M_TOP_PAD: Final = -2
_M_MMAP_THRESHOLD: Final = -3
_HEAP_KEPT: Final = 32 << 20
"""Bytes of free heap that a process keeps, and the most that glibc takes as M_MMAP_THRESHOLD."""
_HEAP_STEP: Final = 1 << 20
_USER_TIME: Final = 10
_SYSTEM_TIME: Final = 11
"""Places in /proc/PID/stat, counted behind the state."""
_TICKS: Final = os.sysconf("SC_CLK_TCK")
_libc = ctypes.CDLL(None, use_errno=True)

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)
SIGNALS: Final = (*STOP_SIGNALS, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)
"""What terminals, init systems and support tools send, often to all processes of a daemon, and only the executive acts on."""


def check(result: int) -> None:
    """Raise OSError for a function of the C library that has returned an error, not 0."""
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
    """Let the kernel kill this process when process ``parent``, which forked it, ends; end at once if it has already."""
    check(_libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0))
    if os.getppid() != parent:
        os._exit(0)


def outlive_parent() -> None:
    """Undo ``die_with_parent``. If this process is stopped, the parent's death continues it so that it can clean up."""
    check(_libc.prctl(_PR_SET_PDEATHSIG, signal.SIGCONT, 0, 0, 0))


def ignore_stop_signals() -> None:
    """Leave SIGNALS to the executive."""
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def set_realtime(pid: int, below_maximum: int) -> None:
    """Schedule a process round-robin, so many steps below the highest real-time priority. Raises OSError (PermissionError).

    Its children do not inherit the priority.
    """
    priority = os.sched_get_priority_max(os.SCHED_RR) - below_maximum
    os.sched_setscheduler(pid, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(priority))


def move_to_root_cgroup() -> None:
    """Leave this process's control group: some kernels allow real time in the root group only. Raises OSError.

    Source: docs/protocol/configuration.md §19.6.
    """
    version_1 = CGROUPS / "cpu"
    file = version_1 / "tasks" if (version_1 / "cpu.rt_runtime_us").exists() else CGROUPS / "cgroup.procs"
    file.write_text(str(os.getpid()))


def ran(pid: int) -> float | None:
    """The processor time (seconds) that a process has had, if it is ready to run; None where it sleeps, is stopped or is gone."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            state, *numbers = file.read().rpartition(b") ")[2].split()
    except OSError:
        return None
    return (int(numbers[_USER_TIME]) + int(numbers[_SYSTEM_TIME])) / _TICKS if state == b"R" else None


def keep_heap() -> None:
    """Let the C library keep the memory that large messages come and go in; processes forked later do the same.

    It would else return each block of 128 KiB and more to the kernel, and take a page fault for every 4 KiB of the next one.
    """
    if not hasattr(_libc, "mallopt"):  # musl
        return
    for option, size in ((_M_MMAP_THRESHOLD, _HEAP_KEPT), (_M_TRIM_THRESHOLD, _HEAP_KEPT), (_M_TOP_PAD, _HEAP_STEP)):
        _libc.mallopt(option, size)


def lock_memory() -> None:
    """Keep all memory of this process out of swap, from its first use on. Raises OSError (PermissionError).

    On first use: an engine's shared memory would otherwise be resident as a whole, though little of it is ever touched.
    """
    check(_libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT))


def raise_descriptor_limit(wanted: int) -> None:
    """Allow this process and its children so many descriptors, or as many as its hard limit lets it have."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard if hard == resource.RLIM_INFINITY else max(wanted, hard)))
        except (OSError, ValueError):  # An ordinary user, or a container: what is there must do.
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
