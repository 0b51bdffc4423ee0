"""The system calls that a sandboxed process may make: a common base, and groups that its policy adds."""

from __future__ import annotations

import fcntl
import os
import socket
from collections.abc import Iterable
from functools import cache
from typing import Final

from corosyncd.confinement.seccomp import Condition, Rule, assemble, install


def _any(names: str) -> list[Rule]:
    return [(name, ()) for name in names.split()]


def _only(name: str, *conditions: Condition) -> Rule:
    return name, conditions


_UNIX: Final = Condition(0, (socket.AF_UNIX,))
_SOCKET_TYPE: Final = 0xF
_CLONE_THREAD: Final = 0x10000
_FIONREAD, _FIONBIO, _FIONCLEX, _FIOCLEX = 0x541B, 0x5421, 0x5450, 0x5451
_WDIOC_SETTIMEOUT, _WDIOC_GETTIMEOUT = 0xC0045706, 0x80045707
_PR_SET_NAME, _PR_GET_NAME = 15, 16
_OPEN_MODES: Final = (os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_WRONLY | os.O_TRUNC, os.O_RDWR | os.O_TRUNC)
"""The permitted open modes. Access mode 3 and a read-only O_TRUNC are excluded.

Landlock does not check access mode 3, and checks O_TRUNC only from Linux 6.2 on.
"""
_OPEN_MASK: Final = 3 | os.O_TRUNC
_FCNTL: Final = (fcntl.F_DUPFD, fcntl.F_DUPFD_CLOEXEC, fcntl.F_GETFD, fcntl.F_SETFD, fcntl.F_GETFL, fcntl.F_SETFL)
"""The permitted fcntl commands. F_SETOWN is excluded because it can be used to send signals."""

_BASE: Final = [
    # List the most frequent calls first, because before Linux 5.11 every call runs through the filter.
    *_any("futex epoll_pwait epoll_wait read write recvfrom sendto recvmsg sendmsg sched_yield poll ppoll epoll_ctl"),
    *_any("epoll_create1 epoll_pwait2 select pselect6 eventfd2 pipe pipe2 getsockopt setsockopt getsockname getpeername"),
    *_any("shutdown close dup dup2 dup3 readv writev pread64 pwrite64 lseek fsync fdatasync ftruncate fallocate"),
    *_any("stat lstat fstat newfstatat statx statfs fstatfs access faccessat faccessat2 readlink readlinkat getdents64 getcwd"),
    *_any("mkdir mkdirat rmdir unlink unlinkat"),
    *_any("brk mmap munmap mremap mprotect madvise membarrier rseq set_robust_list exit exit_group restart_syscall"),
    *_any("rt_sigaction rt_sigprocmask rt_sigreturn sigaltstack nanosleep clock_nanosleep clock_gettime clock_getres"),
    *_any("gettimeofday time times getrusage getrandom uname sysinfo getcpu sched_getaffinity getpriority getrlimit"),
    *_any("getpid getppid gettid getuid geteuid getgid getegid getgroups pidfd_open"),
    _only("open", Condition(1, _OPEN_MODES, _OPEN_MASK)),
    _only("openat", Condition(2, _OPEN_MODES, _OPEN_MASK)),
    _only("fcntl", Condition(1, _FCNTL)),
    _only("ioctl", Condition(1, (_FIONREAD, _FIONBIO, _FIONCLEX, _FIOCLEX))),
    _only("prctl", Condition(0, (_PR_SET_NAME, _PR_GET_NAME))),
    _only("clone", Condition(0, (_CLONE_THREAD,), _CLONE_THREAD)),
    # Only stream sockets are allowed, since a datagram socket could send to any address.
    _only("socketpair", _UNIX, Condition(1, (socket.SOCK_STREAM,), _SOCKET_TYPE)),
    _only("prlimit64", Condition(0, (0,))),
    _only("setpriority", Condition(0, (os.PRIO_PROCESS,)), Condition(1, (0,))),
    _only("kill", Condition(1, (0,))),  # Only signal 0, which tests whether a process exists.
]

GROUPS: Final[dict[str, list[Rule]]] = {
    # chmod and chown by path are not allowed, because Landlock does not restrict them.
    "clients": _any("accept accept4 fchmod fchown"),
    "syslog": [_only("socket", _UNIX, Condition(1, (socket.SOCK_DGRAM,), _SOCKET_TYPE)), *_any("connect")],
    "sysv": _any("shmget shmat shmdt shmctl semget semop semtimedop semctl"),
    "watchdog": [_only("ioctl", Condition(1, (_WDIOC_SETTIMEOUT, _WDIOC_GETTIMEOUT))), *_any("reboot")],
}


@cache
def assembled_base() -> bytes:
    """Return the code for the calls that every process may make. Children inherit the cached result. Raises OSError."""
    return assemble(_BASE)


def restrict(groups: Iterable[str]) -> None:
    """Allow only the base and these groups, and signals to the process itself, as abort(3) sends. Raises OSError."""
    own = [_only(name, Condition(0, (os.getpid(),))) for name in ("kill", "tkill", "tgkill")]
    install([*own, *(rule for group in groups for rule in GROUPS[group])], assembled_base())
