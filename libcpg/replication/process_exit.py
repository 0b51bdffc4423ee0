"""Closes the open replicas when Python exits.

Closing stores a snapshot. Without one, the next version of an application replays old commands with its new ``apply``. A module
that a server imports has no ``with`` block for its replica, and the server owns the signals.

uvicorn never reaches Python's exit after SIGTERM: once it has shut down, it raises that signal again with the default handler.
It has no hook for that moment, so its call of ``signal.raise_signal`` is intercepted.
"""

from __future__ import annotations

import atexit
import functools
import signal
import sys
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
    _intercept_uvicorn()  # The program may import it later.


@atexit.register  # On import, so that it follows the application's own handlers, which may still use their replicas.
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
        if sys._getframe(1).f_globals.get("__name__") == "uvicorn.server" and signal.getsignal(number) is signal.SIG_DFL:
            _close_all()
        original(number)

    signal.raise_signal = raise_signal
