"""Makes a supervised process end with its supervisor. Otherwise the next start of the program would run it twice.

The supervisor passes a request to stop on to the process, and waits for it to exit. If the supervisor dies in any other way, the
kernel kills the process.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import signal
import struct
import threading
from typing import Final

_STOP_SIGNALS: Final = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
_SIGNAL_INFO: Final = struct.Struct("=I4xi116x")
"""The number and the origin in ``struct signalfd_siginfo``."""
_SI_KERNEL: Final = 0x80


class Lifeline:
    """A pipe that carries no data. When the supervisor's end closes, the kernel sends SIGKILL to the owner of the other.

    Unlike PR_SET_PDEATHSIG, this survives a change of the process's user, and any of its threads can undo it.
    """

    def __init__(self) -> None:
        """Create the pipe before the fork. Raises OSError."""
        self._shared, self._held = os.pipe()
        os.set_inheritable(self._shared, True)  # The process may execute another program.

    def tie(self, pid: int) -> None:
        """Tie the new process to the supervisor, which calls this."""
        fcntl.fcntl(self._shared, fcntl.F_SETOWN, pid)
        fcntl.fcntl(self._shared, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(self._shared, fcntl.F_SETFL, os.O_ASYNC)

    def leave_to_supervisor(self) -> None:
        """Close the new process's copy of the supervisor's end."""
        os.close(self._held)

    def release(self) -> None:
        """Let the process, which calls this, outlive the supervisor."""
        fcntl.fcntl(self._shared, fcntl.F_SETFL, 0)

    @property
    def is_tied(self) -> bool:
        """Whether the process still ends with the supervisor. Both see the same flags, since they share one open file."""
        return bool(fcntl.fcntl(self._shared, fcntl.F_GETFL) & os.O_ASYNC)

    def close(self) -> None:
        """Close the supervisor's descriptors."""
        os.close(self._shared)
        os.close(self._held)


class StopRequests:
    """The signals that ask the supervisor to exit, as a descriptor. They must be blocked while it is in use."""

    def __init__(self, blocked: set[signal.Signals | int]) -> None:
        """Watch those that the program has not handled, ignored or ``blocked``. Raises OSError."""
        defaults = (signal.SIG_DFL, signal.default_int_handler)
        self.signals = {number for number in _STOP_SIGNALS if signal.getsignal(number) in defaults} - blocked
        self.received: set[int] = set()
        mask = struct.pack("=Q120x", sum(1 << (number - 1) for number in self.signals))
        self._descriptor: int = ctypes.CDLL(None, use_errno=True).signalfd(-1, mask, os.O_CLOEXEC | os.O_NONBLOCK)
        if self._descriptor < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def fileno(self) -> int:
        """Return a descriptor that is readable while a signal is pending."""
        return self._descriptor

    def take(self) -> list[int]:
        """Consume the pending signals, and return those to pass on. A terminal has already sent Ctrl-C to both processes."""
        try:
            pending = list(_SIGNAL_INFO.iter_unpack(os.read(self._descriptor, len(_STOP_SIGNALS) * _SIGNAL_INFO.size)))
        except BlockingIOError:
            return []
        self.received.update(number for number, _ in pending)
        return [number for number, origin in pending if (number, origin) != (signal.SIGINT, _SI_KERNEL)]

    def explain_exit(self, killed_by: int) -> bool:
        """Return whether the process has exited on request. Many programs reload on SIGHUP, so it counts only if it was fatal."""
        return killed_by in self.received or bool(self.received - {signal.SIGHUP})

    def close(self) -> None:
        """Close the descriptor."""
        os.close(self._descriptor)


def die_of(number: int) -> None:
    """End this process by a signal, so that a shell or an init system sees it obey."""
    if threading.current_thread() is threading.main_thread():
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {number})
    os.kill(os.getpid(), number)
