"""Makes a supervised process end with its supervisor. Otherwise the next start of the program would run it twice.

The supervisor passes a request to stop on to the process, and waits for it to exit. If the supervisor dies in any other way, the
kernel kills the process.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import select
import signal
import socket
import struct
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

_STOP_SIGNALS: Final = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
_SIGNAL_INFO: Final = struct.Struct("=I124x")
"""The number in ``struct signalfd_siginfo``."""
_BROADCAST_SECONDS: Final = 0.2
"""How long an init system may take to signal the processes of a service one by one."""
_UP_TO_DATE: Final = b"\0"
"""The question to the witness, and its answer. No signal has this number."""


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

    def __init__(self, signals: int) -> None:
        """Fork the process, while all signals are blocked. It exits with the supervisor. Raises OSError.

        ``signals`` is a signalfd, from which each process reads its own signals.
        """
        self._socket, theirs = socket.socketpair()
        self.is_alive = True
        if os.fork() == 0:
            try:
                low, high = sorted((theirs.fileno(), signals))
                for first, end in ((0, low), (low + 1, high), (high + 1, os.sysconf("SC_OPEN_MAX"))):
                    if first < end:
                        os.closerange(first, end)
                _report_signals(signals, theirs)
            finally:
                os._exit(0)
        theirs.close()

    def fileno(self) -> int:
        """Return a descriptor that is readable when it has received a signal, or has been killed."""
        return self._socket.fileno()

    def take(self) -> set[int]:
        """Return the signals that it has received since the last call, even if it has not been scheduled meanwhile."""
        numbers: set[int] = set()
        with suppress(OSError):
            self._socket.send(_UP_TO_DATE, socket.MSG_NOSIGNAL)
            while report := self._socket.recv(1):
                if report == _UP_TO_DATE:
                    return numbers
                numbers.update(report)
        self.is_alive = False
        return numbers

    def close(self) -> None:
        """Close this process's connection to it."""
        self._socket.close()


def _report_signals(signals: int, supervisor: socket.socket) -> None:
    """Send each signal's number as it arrives, and answer each question after the signals that preceded it."""
    while True:
        is_asked = supervisor.fileno() in _readable([signals, supervisor.fileno()], None)
        if is_asked and not supervisor.recv(1):
            return
        supervisor.sendall(bytes(_read_signals(signals)) + _UP_TO_DATE * is_asked)


def _readable(descriptors: Iterable[int], seconds: float | None) -> set[int]:
    poll = select.poll()
    for descriptor in descriptors:
        poll.register(descriptor, select.POLLIN)
    return {descriptor for descriptor, _ in poll.poll(None if seconds is None else seconds * 1000)}


def _read_signals(descriptor: int) -> list[int]:
    try:
        return [number for (number,) in _SIGNAL_INFO.iter_unpack(os.read(descriptor, len(_STOP_SIGNALS) * _SIGNAL_INFO.size))]
    except BlockingIOError:
        return []


class StopRequests:
    """The signals that ask the supervisor to exit. They must be blocked while it is in use."""

    def __init__(self, blocked: set[signal.Signals | int]) -> None:
        """Watch those that the program has not ignored or ``blocked``. Raises OSError."""
        self.signals = {number for number in _STOP_SIGNALS if signal.getsignal(number) != signal.SIG_IGN} - blocked
        self.received: set[int] = set()
        mask = struct.pack("=Q120x", sum(1 << (number - 1) for number in self.signals))
        self._descriptor: int = ctypes.CDLL(None, use_errno=True).signalfd(-1, mask, os.O_CLOEXEC | os.O_NONBLOCK)
        if self._descriptor < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        self.witness = Witness(self._descriptor)

    @property
    def descriptors(self) -> list[int]:
        """The descriptors that are readable when ``take_with_copies`` has something to do."""
        return [self._descriptor, *[self.witness.fileno()] * self.witness.is_alive]

    def take(self) -> list[int]:
        """Consume and return the pending signals."""
        numbers = _read_signals(self._descriptor)
        self.received.update(numbers)
        return numbers

    def take_with_copies(self) -> dict[int, bool]:
        """Consume the pending signals, and return for each whether the witness has received it too.

        Whichever of the two has a signal first waits briefly for the other. A signal that only the witness gets is then
        forgotten, so that it cannot pass for the copy of a later one.
        """
        own: set[int] = set()
        copies: set[int] = set()
        deadline, seconds = time.monotonic() + _BROADCAST_SECONDS, 0.0
        while _readable(self.descriptors, seconds):
            own.update(self.take())
            copies |= self.witness.take()
            if own == copies or (seconds := deadline - time.monotonic()) <= 0:
                break
        return {number: number in copies for number in sorted(own)}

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
