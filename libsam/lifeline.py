"""Makes a supervised process end with its supervisor. Otherwise the next start of the program would run it twice.

The supervisor passes a request to stop on to the process, and waits for it to exit. If the supervisor dies in any other way, the
kernel kills the process.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import signal
import socket
import struct
import threading
from contextlib import suppress
from typing import Final

_STOP_SIGNALS: Final = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
_SIGNAL_INFO: Final = struct.Struct("=I124x")
"""The number in ``struct signalfd_siginfo``."""
_BROADCAST_SECONDS: Final = 0.2
"""How long an init system may take to signal the processes of a service one by one."""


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


class Witness:
    """An idle process beside the supervised one, which tells whether a signal was sent to both or only to the supervisor.

    systemd and a terminal signal every process, and a second signal would interrupt the cleanup that the first has started.
    """

    def __init__(self) -> None:
        """Fork the process, while all signals are blocked. It exits with the supervisor. Raises OSError."""
        self._socket, theirs = socket.socketpair()
        if os.fork() == 0:
            try:
                os.closerange(0, theirs.fileno())
                os.closerange(theirs.fileno() + 1, os.sysconf("SC_OPEN_MAX"))
                while question := theirs.recv(1):
                    theirs.send(bytes([signal.sigtimedwait(question, _BROADCAST_SECONDS) is not None]))
            finally:
                os._exit(0)
        theirs.close()

    def has_received(self, number: int) -> bool:
        """Return whether it has received this signal since it was last asked. One that has been killed has not."""
        with suppress(OSError):
            self._socket.send(bytes([number]), socket.MSG_NOSIGNAL)
            return self._socket.recv(1) == b"\1"
        return False

    def close(self) -> None:
        """Close this process's connection to it."""
        self._socket.close()


class StopRequests:
    """The signals that ask the supervisor to exit, as a descriptor. They must be blocked while it is in use."""

    def __init__(self, blocked: set[signal.Signals | int]) -> None:
        """Watch those that the program has not ignored or ``blocked``. Raises OSError."""
        self.signals = {number for number in _STOP_SIGNALS if signal.getsignal(number) != signal.SIG_IGN} - blocked
        self.witness = Witness()
        self.received: set[int] = set()
        mask = struct.pack("=Q120x", sum(1 << (number - 1) for number in self.signals))
        self._descriptor: int = ctypes.CDLL(None, use_errno=True).signalfd(-1, mask, os.O_CLOEXEC | os.O_NONBLOCK)
        if self._descriptor < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def fileno(self) -> int:
        """Return a descriptor that is readable while a signal is pending."""
        return self._descriptor

    def take(self) -> list[int]:
        """Consume and return the pending signals."""
        try:
            pending = os.read(self._descriptor, len(_STOP_SIGNALS) * _SIGNAL_INFO.size)
        except BlockingIOError:
            return []
        numbers = [number for (number,) in _SIGNAL_INFO.iter_unpack(pending)]
        self.received.update(numbers)
        return numbers

    def explain_exit(self, killed_by: int) -> bool:
        """Return whether the process has exited on request. Many programs reload on SIGHUP, so it counts only if it was fatal."""
        return killed_by in self.received or bool(self.received - {signal.SIGHUP})

    def close(self) -> None:
        """Close the descriptors."""
        os.close(self._descriptor)
        self.witness.close()


def die_of(number: int) -> None:
    """End this process by a signal, so that a shell or an init system sees it obey."""
    if threading.current_thread() is threading.main_thread():
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {number})
    os.kill(os.getpid(), number)
