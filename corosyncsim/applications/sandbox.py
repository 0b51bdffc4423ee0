"""Tells simulated code from the rest of the program, and refuses the operations that would take it outside the simulation.

Code is simulated while it runs in the simulation's thread, or in one of its workers. Other threads, such as pytest's, are not
affected. Python reports the use of sockets and subprocesses to audit hooks (PEP 578), and threads need a patch.
The functions of ``os`` and its relatives are in ``system_calls``.

A debugger waits for its user in the thread that it has stopped, so nothing is refused to it. Nor is it to a module that is being
imported, since that happens only in the first run that needs the module.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from types import FrameType
from typing import Any, Final, NoReturn
from unittest.mock import patch

from corosyncsim import kernel

SOCKET: Final = "a real socket cannot be simulated; pass the application a fake, such as an asyncio.Queue"
THREAD: Final = "a thread of the application's own cannot be simulated; use asyncio.to_thread() or loop.run_in_executor()"
SUBPROCESS: Final = "a subprocess cannot be simulated; use cluster.spawn(), or test on local_cluster"
SIGNAL: Final = "a signal would reach a real process; use process.terminate(), kill() or pause()"
BLOCKING_WAIT: Final = (
    "a thread that blocks on the event loop or on another thread cannot be simulated; return from the function, "
    "and await the result in a coroutine"
)
UNWIND_ATTEMPTS: Final = 100
"""The most times that a coroutine or a worker may wait again while it is being discarded."""
DEBUGGERS: Final = ("/bdb.py", "/pydevd.py", "/_pytest/debugging.py", "/_pytest/capture.py")
"""The files of pdb and its relatives, of the debugger of VS Code and PyCharm, and those with which pytest frees the terminal."""
IMPORTER: Final = "<frozen importlib._bootstrap>"
_LOGGING: Final = ("/logging/__init__.py",)
_REFUSED: Final = {
    **{f"socket.{call}": SOCKET for call in ("__new__", "bind", "connect", "sendto", "sendmsg")},
    **{f"socket.{call}": SOCKET for call in ("getaddrinfo", "getnameinfo", "gethostbyname", "gethostbyaddr")},
    **dict.fromkeys(("_thread.start_new_thread", "_thread.start_joinable_thread"), THREAD),
    "subprocess.Popen": SUBPROCESS,
}
_FILE_CHANGES: Final = {
    "sqlite3.connect",
    *(f"os.{call}" for call in ("remove", "rename", "mkdir", "rmdir", "truncate", "link", "symlink")),
}


class _ThisThread(threading.local):
    loop: Any = None
    """The ``Loop``, while the thread runs simulated code. Its module and that of ``Worker`` import this one."""
    worker: Any = None
    restricted = True
    """False in a fixture or a host's own code, which have only the virtual clocks."""


this_thread: Final = _ThisThread()
discarding: Final = ContextVar("discarding", default=False)
"""Set while the code of a dead process is unwound, when it must not change any file."""


class SimulationError(RuntimeError):
    """A test has exceeded its time limit, or has done something that cannot be simulated."""


class Discarded(BaseException):
    """Unwinds the coroutines and workers that are left when a test has ended."""


def refuse(reason: str) -> NoReturn:
    """Raise SimulationError, and fail the test even if the application catches it."""
    error = SimulationError(reason)
    if (loop := this_thread.loop) is not None:
        loop.fail(error, loop.owner().name)
    raise error


def is_called_from(files: tuple[str, ...], frame: FrameType | None) -> bool:
    """Return whether the simulated part of a stack has code from a file whose path has one of these endings."""
    while frame is not None and frame.f_globals is not vars(kernel):
        if frame.f_code.co_filename.endswith(files):
            return True
        frame = frame.f_back
    return False


def is_restricted() -> bool:
    """Return whether the refusals apply to the caller."""
    if this_thread.loop is None or not this_thread.restricted:
        return False
    return not is_called_from((*DEBUGGERS, IMPORTER), sys._getframe())


def opener(loop: Any) -> object:
    """Return the process to which a file that is opened now belongs; None for the test, an import or the simulator.

    A log handler's file is nobody's either. All processes share the loggers, and any record can open or rotate the file.
    """
    is_process = loop.owner() is not loop.test and is_restricted()
    return loop.owner() if is_process and not is_called_from(_LOGGING, sys._getframe()) else None


def is_debugger() -> bool:
    """Return whether the caller is part of a debugger."""
    return is_called_from(DEBUGGERS, sys._getframe())


@contextmanager
def simulating(loop: object, *, restricted: bool = True) -> Iterator[None]:
    """Treat this thread's code as simulated by ``loop``, or as real if that is None."""
    previous = this_thread.loop, this_thread.restricted
    this_thread.loop, this_thread.restricted = loop, restricted
    try:
        yield
    finally:
        this_thread.loop, this_thread.restricted = previous


@contextmanager
def refusals() -> Iterator[None]:
    """Put the refusals in force. Futures, events, queues and semaphores all block in ``Condition.wait``."""
    wait = threading.Condition.wait

    def checked_wait(condition: threading.Condition, timeout: float | None = None) -> bool:
        if (timeout is None or timeout > 0) and is_restricted():
            refuse(f"Condition.wait(): {BLOCKING_WAIT}")
        return wait(condition, timeout)

    _add_audit_hook()
    with (
        patch.object(threading.Condition, "wait", checked_wait),
        patch.object(threading.Thread, "start", _refusing_thread(threading.Thread.start)),
        patch.object(ThreadPoolExecutor, "submit", _refusing_thread(ThreadPoolExecutor.submit)),  # It may have an idle thread.
    ):
        yield


def _refusing_thread(real: Callable[..., object]) -> Callable[..., object]:
    def method(*arguments: object, **keywords: object) -> object:
        return refuse(f"{real.__qualname__}(): {THREAD}") if is_restricted() else real(*arguments, **keywords)

    return method


@cache
def _add_audit_hook() -> None:
    """Add the hook, once. Python cannot remove it again."""
    sys.addaudithook(_audit)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _REFUSED:
        if is_restricted():
            refuse(f"{event.replace('__new__', 'socket')}(): {_REFUSED[event]}")
    elif event == "sqlite3.connect/handle":
        if (loop := this_thread.loop) is not None:
            loop.open_files.add_connection(opener(loop), arguments[0])
    elif (event in _FILE_CHANGES or (event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR))) and discarding.get():
        raise Discarded
