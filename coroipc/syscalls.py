"""Linux system calls that some builds of Python lack.

CPython omits a function if the headers that it was built with are too old, as in conda-forge's builds and some of uv's. Each
function here has the contract of its namesake in ``os`` or ``signal``.
"""

from __future__ import annotations

import ctypes
import os
from typing import Final

# New system calls have the same number on x86-64 and aarch64. glibc wraps these two only since 2.36, and musl not at all.
_PIDFD_SEND_SIGNAL: Final = 424
_PIDFD_OPEN: Final = 434
_MFD_CLOEXEC: Final = 1
_libc = ctypes.CDLL(None, use_errno=True)


def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when the process exits. Raises OSError."""
    return _syscall(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process that a pidfd refers to. Raises OSError."""
    _syscall(_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0)


def memfd_create(name: str) -> int:
    """Return a close-on-exec descriptor of a new anonymous file. Raises OSError."""
    return _checked(_libc.memfd_create(os.fsencode(name), _MFD_CLOEXEC))


def _syscall(*arguments: int) -> int:
    return _checked(_libc.syscall(*map(ctypes.c_long, arguments)))


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
