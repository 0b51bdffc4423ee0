"""Closes the open replicas when Python exits.

Closing stores a snapshot. Without one, the next version of an application replays old commands with its new ``apply``. A module
that a server imports has no ``with`` block for its replica, and the server owns the signals.

uvicorn never reaches Python's exit after SIGTERM: once it has shut down, it raises that signal again with the default handler.
It has no hook for that moment, so its call of ``signal.raise_signal`` is intercepted.
"""

from __future__ import annotations

import atexit
import functools
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import Final, Protocol
from weakref import WeakValueDictionary

from libcpg.replication.protocol.log import logger

EXIT_SECONDS: Final = 20.0
"""How long the exit waits for all replicas together. It is less than the 30 s after which gunicorn kills a worker."""


class Closable(Protocol):
    def _close_for_exit(self) -> Callable[[float], bool]:
        """Begin to close. Return a function that waits for that until a monotonic deadline, and returns whether it is done."""


_replicas: Final[WeakValueDictionary[int, Closable]] = WeakValueDictionary()
"""By their ids, since an application's subclass need not be hashable."""


def close_at_exit(replica: Closable) -> None:
    """Register a replica. This does not keep it alive."""
    _replicas[id(replica)] = replica
    _watch_for_exit(os.getpid())
    _intercept_uvicorn()  # The program may import it later.


class _LastHandler:
    """Python drops its exit handlers once all of them have run. Until then, any of them may use a replica."""

    def __call__(self) -> None:
        pass

    def __del__(self) -> None:
        _close_all()


@functools.cache
def _watch_for_exit(pid: int) -> None:
    """Run once in each process, since multiprocessing drops the parent's handlers. Before Python 3.13, it runs none at all."""
    atexit.register(_LastHandler())
    if sys.version_info < (3, 13) and (util := sys.modules.get("multiprocessing.util")) and util.process.parent_process():
        util.Finalize(None, _end_worker, exitpriority=-sys.maxsize)


def _end_worker() -> None:
    threading._shutdown()  # type: ignore[attr-defined]  # multiprocessing waits for the other threads only afterwards.
    _close_all()


def _close_all() -> None:
    deadline, waits = time.monotonic() + EXIT_SECONDS, []
    for replica in list(_replicas.values()):
        try:
            waits.append(replica._close_for_exit())
        except Exception:
            logger.exception("the replica was not closed cleanly")
    if not all(wait(deadline) for wait in waits):
        logger.error("a replica has not closed within %g s of the exit, so its next start may replay the log", EXIT_SECONDS)


@functools.cache
def _intercept_uvicorn() -> None:
    original = signal.raise_signal

    @functools.wraps(original)
    def raise_signal(number: int, /) -> None:
        # Any other caller may be a signal handler, which can have interrupted the state machine.
        caller = sys._getframe().f_back
        if caller and caller.f_globals.get("__name__") == "uvicorn.server" and signal.getsignal(number) is signal.SIG_DFL:
            _close_all()
        original(number)

    signal.raise_signal = raise_signal
