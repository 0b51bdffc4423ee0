"""Refuses the operations that would take simulated code outside the simulation.

Python reports these to audit hooks (PEP 578), so no module is patched. The hook acts only in the context of simulated code.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from typing import Any, Final, NoReturn

SOCKET: Final = "a real socket cannot be simulated; pass the application a fake, such as an asyncio.Queue"
THREAD: Final = "a thread or executor cannot be simulated; call the function directly, or use a task"
SUBPROCESS: Final = "a subprocess cannot be simulated; use cluster.spawn(), or test on local_cluster"
_REFUSED: Final = {
    **{f"socket.{call}": SOCKET for call in ("__new__", "bind", "connect", "sendto", "sendmsg", "getaddrinfo", "gethostbyname")},
    **dict.fromkeys(("_thread.start_new_thread", "_thread.start_joinable_thread"), THREAD),
    **dict.fromkeys(("subprocess.Popen", "os.fork", "os.forkpty", "os.system", "os.posix_spawn", "os.exec"), SUBPROCESS),
}
_FILE_CHANGES: Final = {
    "sqlite3.connect",
    *(f"os.{call}" for call in ("remove", "rename", "mkdir", "rmdir", "truncate", "link", "symlink")),
}

on_refusal: Final[ContextVar[Callable[[BaseException], None] | None]] = ContextVar("on_refusal", default=None)
"""Set in simulated code. It fails the test, even if the application catches the error."""
discarding: Final = ContextVar("discarding", default=False)
"""Set while the coroutines of a dead process are unwound, when they must not change any file."""


class SimulationError(RuntimeError):
    """A test has exceeded its time limit, or has done something that cannot be simulated."""


class Discarded(BaseException):
    """Unwinds the coroutines that are left when a test has ended."""


def refuse(reason: str) -> NoReturn:
    """Fail the test, and raise SimulationError."""
    error = SimulationError(reason)
    if (fail := on_refusal.get()) is not None:
        fail(error)
    raise error


@cache
def install() -> None:
    """Add the audit hook, once. Python cannot remove it again."""
    sys.addaudithook(_audit)


@contextmanager
def watching_threads() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns whether a thread has started, for Python 3.11, which may not report that to audit hooks.

    Once ``Thread.start`` has returned, the thread is either still counted, or has called its profile function.
    """
    if sys.version_info >= (3, 12):
        yield lambda: False
        return
    previous, before, started = threading.getprofile(), threading.active_count(), threading.Event()

    def profile(*unused: object) -> None:
        started.set()
        sys.setprofile(previous)

    threading.setprofile(profile)
    try:
        yield lambda: threading.active_count() > before or started.is_set()
    finally:
        threading.setprofile(previous)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _REFUSED:
        if on_refusal.get() is not None:
            refuse(_REFUSED[event])
    elif (event in _FILE_CHANGES or (event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR))) and discarding.get():
        raise Discarded
