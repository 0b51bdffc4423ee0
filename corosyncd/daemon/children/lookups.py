"""Runs the steps of a reload that can hang or crash in a forked child: name lookups, and the first use of a library."""

from __future__ import annotations

import os
import select
import signal
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any

import msgpack

from coroipc.syscalls import memfd_create, pidfd_open
from corosyncd.config.helper import TIMEOUT_SECONDS, TOO_SLOW
from corosyncd.config.resolver import MAXIMUM_THREADS
from corosyncd.daemon.system import process

Question = tuple[str, ...]
"""The kind of a lookup, followed by its arguments."""
Answers = dict[Question, Any]
"""An unknown name has the answer None, and one for which no server has responded has False."""


class Lookups:
    """A running child. Its descriptor becomes readable when it exits."""

    def __init__(self, questions: Mapping[Question, Callable[[], object]]) -> None:
        """Raises OSError."""
        self._questions, parent = list(questions), os.getpid()
        with ExitStack() as stack:
            self._output = stack.enter_context(open(memfd_create("answers"), "rb"))
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # The child must not run these handlers.
            try:
                if (pid := os.fork()) == 0:
                    _answer(list(questions.values()), self._output.fileno(), parent)
            finally:
                signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            stack.callback(os.waitpid, pid, 0)
            stack.callback(os.kill, pid, signal.SIGKILL)
            self._pid, self._pidfd = pid, pidfd_open(pid)
            stack.callback(os.close, self._pidfd)
            with suppress(OSError):  # The ring waits for the child, so it needs this process's priority.
                os.sched_setscheduler(pid, os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK, os.sched_getparam(0))
            self.close = stack.pop_all().close
            """Kills and reaps the child."""

    def fileno(self) -> int:
        return self._pidfd

    def wait(self, seconds: float) -> bool:
        """Return whether the child exits within this time."""
        poll = select.poll()
        poll.register(self._pidfd, select.POLLIN)
        return bool(poll.poll(1000 * seconds))

    def answers(self) -> Answers:
        """Return the answers of a child that has exited. Raises ValueError if it gave none."""
        ended = os.waitid(os.P_PID, self._pid, os.WEXITED | os.WNOWAIT)
        if ended is not None and ended.si_status:
            crashed = "the process that looks up the new names and tries the new encryption or compression has crashed"
            raise ValueError(TOO_SLOW if ended.si_status == signal.SIGALRM else crashed)
        self._output.seek(0)
        return dict(zip(self._questions, msgpack.unpackb(self._output.read()), strict=True))


def _answer(queries: list[Callable[[], object]], output: int, parent: int) -> None:
    """Write the answers in the forked child, which must not keep the ring's sockets or the lock. Never returns."""
    try:
        process.die_with_parent(parent)
        os.dup2(output, 1)
        os.closerange(3, os.sysconf("SC_OPEN_MAX"))
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
        signal.setitimer(signal.ITIMER_REAL, TIMEOUT_SECONDS)
        os.write(1, msgpack.packb(list(ThreadPoolExecutor(MAXIMUM_THREADS).map(_attempt, queries))))
        os._exit(0)
    finally:
        os._exit(1)


def _attempt(query: Callable[[], object]) -> object:
    try:
        return query()
    except (KeyError, ValueError):
        return None
    except TimeoutError:
        return False
