"""Simulates the calls by which a process ends itself, and its ``atexit`` functions.

``os._exit`` neither returns nor raises, so the ``finally`` blocks of its callers must not run. Python cannot suspend a plain
function, though. The rest of the test therefore runs inside the call, which is unwound afterwards like a killed process.
"""

from __future__ import annotations

import asyncio
import ctypes
import logging
import operator
import signal
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from itertools import takewhile
from traceback import walk_stack
from typing import Any, Final, NoReturn

from corosyncsim import kernel
from corosyncsim.applications import sandbox
from corosyncsim.applications.loop import Loop
from corosyncsim.applications.redirect import Replacement
from corosyncsim.applications.sandbox import is_restricted, refuse, this_thread

ABRUPT_EXITS_LIMIT: Final = 100
"""The most times in one run that a process may end itself without cleanup, outside a worker. Each uses a part of the stack."""


def exit_abruptly(loop: Loop, call: str, returncode: int) -> NoReturn:
    """End the calling process without any cleanup. ``call`` is the function that it has used."""
    process = loop.owner()
    if process is loop.test or (process.alive and process is not loop.active):
        refuse(f"{call}() would end the test itself; call it in a process, which cluster.spawn() starts")
    if process.alive:
        if this_thread.worker is None and loop.abrupt_exits >= ABRUPT_EXITS_LIMIT:
            refuse(f"processes have ended themselves {ABRUPT_EXITS_LIMIT} times, as with {call}(); shorten the test")
        process.on_exit(returncode)
        if this_thread.worker is not None:
            this_thread.worker.sleep(0)  # A dead process's timer never expires.
        process.end_turn()
        _run_rest_of_test(loop)
    sandbox.discarding.set(True)
    raise sandbox.Discarded


def _run_rest_of_test(loop: Loop) -> None:
    """Hide the caller's task, its frames and the exception that it is handling from the code that runs next."""
    loop.abrupt_exits += 1
    frames = sum(1 for _ in takewhile(lambda entry: entry[0].f_globals is not vars(kernel), walk_stack(sys._getframe())))
    with sandbox.simulating(None):
        sys.setrecursionlimit(sys.getrecursionlimit() + 2 * frames + 10)  # Python 3.11 counts calls in C too.
    ctypes.pythonapi.PyErr_SetHandledException(ctypes.py_object(None))
    with ExitStack() as stack:
        if (task := asyncio.current_task()) is not None:
            asyncio._leave_task(loop, task)
            stack.callback(asyncio._enter_task, loop, task)
        loop.run_test()
    logging.disable()  # The caller is unwound next, which a real exit would not do. The end of the simulation undoes this.


def _exit(loop: Loop, real: Callable[[int], NoReturn], status: int) -> NoReturn:
    if sandbox.is_debugger():
        real(status)
    exit_abruptly(loop, "os._exit", operator.index(status) & 0xFF)


def _abort(loop: Loop, real: object) -> NoReturn:
    exit_abruptly(loop, "os.abort", -signal.SIGABRT)


def _register(loop: Loop, real: Callable[..., object], function: Any, /, *arguments: object, **keywords: object) -> object:
    if not is_restricted() or not callable(function):
        return real(function, *arguments, **keywords)
    loop.owner().exit_functions.append((function, partial(function, *arguments, **keywords)))
    return function


def _unregister(loop: Loop, real: Callable[[object], None], function: object) -> None:
    if not is_restricted():
        real(function)
    loop.owner().exit_functions = [entry for entry in loop.owner().exit_functions if entry[0] != function]


REPLACEMENTS: Final[dict[str, Replacement]] = {
    "os._exit": _exit,
    "os.abort": _abort,
    "atexit.register": _register,
    "atexit.unregister": _unregister,
    "atexit._clear": lambda loop, real: loop.owner().exit_functions.clear(),
    "atexit._ncallbacks": lambda loop, real: len(loop.owner().exit_functions),
    "atexit._run_exitfuncs": lambda loop, real: loop.owner().run_exit_functions(),
}
