"""Gives each simulated process its own signal handlers, and delivers the signals that it sends to itself."""

from __future__ import annotations

import errno
import os
import signal
import sys
from collections.abc import Callable
from typing import Any, Final

from corosyncsim.applications.exits import exit_abruptly
from corosyncsim.applications.loop import Incarnation, Loop
from corosyncsim.applications.redirect import Replacement
from corosyncsim.applications.sandbox import SIGNAL, is_debugger, refuse, this_thread

_INITIAL_HANDLERS: Final[dict[int, object]] = {
    signal.SIGINT: signal.default_int_handler,
    **dict.fromkeys((signal.SIGPIPE, signal.SIGXFSZ), int(signal.SIG_IGN)),
}
"""As Python sets them at startup."""
_IGNORED_BY_DEFAULT: Final = (signal.SIGCHLD, signal.SIGCONT, signal.SIGURG, signal.SIGWINCH)
_STOP_BY_DEFAULT: Final = (signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)


def handler_of(process: Incarnation, number: int) -> Any:
    """Return a function, or the value of ``SIG_DFL`` or ``SIG_IGN``."""
    return process.signal_handlers.get(number, _INITIAL_HANDLERS.get(number, int(signal.SIG_DFL)))


def handle_soon(process: Incarnation, number: int) -> None:
    """Have the process call its handler in its next turn."""
    process.loop.call_soon(_handle, process, handler_of(process, number), number, context=process.new_context())


def _handle(process: Incarnation, handler: Callable[..., object], number: int) -> None:
    try:
        handler(int(number), sys._getframe(1))
    except KeyboardInterrupt as error:
        process.interruption = error
        raise


def _send_to_self(loop: Loop, call: str, number: int) -> None:
    process = loop.owner()
    if number not in signal.valid_signals():
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
    handler = handler_of(process, number)
    if number == signal.SIGINT and handler is signal.default_int_handler and process is not loop.test:
        process.cancel_main(signal.SIGINT)  # asyncio.run() replaces this handler with one that cancels.
    elif callable(handler):
        if this_thread.worker is not None:
            handle_soon(process, number)
        elif handler is signal.default_int_handler and process is loop.test:
            refuse(f"{call}(): {SIGNAL}")
        else:
            _handle(process, handler, number)
    elif handler == signal.SIG_DFL and number not in _IGNORED_BY_DEFAULT:
        if number in _STOP_BY_DEFAULT:
            refuse(f"{call}(): a process cannot stop itself in a simulation; use process.pause()")
        exit_abruptly(loop, call, -number)


def _kill(loop: Loop, real: object, pid: int, number: int) -> None:
    """All processes have the real pid. The test, or a check whether a process exists, cannot mean the caller by it."""
    if pid != os.getpid() or not number or loop.owner() is loop.test:
        refuse(f"os.kill(): {SIGNAL}")
    _send_to_self(loop, "os.kill", number)


def _raise_signal(loop: Loop, real: object, number: int) -> None:
    if number:
        _send_to_self(loop, "signal.raise_signal", number)


def _getsignal(loop: Loop, real: Callable[[int], object], number: int) -> object:
    real(number)  # It checks the number.
    return handler_of(loop.owner(), number)


def _signal(loop: Loop, real: object, number: int, handler: object) -> object:
    if this_thread.worker is not None:
        raise ValueError("signal only works in main thread of the main interpreter")
    previous = signal.getsignal(number)
    if not callable(handler) and handler not in (signal.SIG_DFL, signal.SIG_IGN):
        raise TypeError("signal handler must be signal.SIG_IGN, signal.SIG_DFL, or a callable object")
    if number in (signal.SIGKILL, signal.SIGSTOP):
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
    loop.owner().signal_handlers[number] = handler
    return previous


def _except_in_debugger(replacement: Replacement) -> Replacement:
    """pdb handles the real Ctrl-C."""
    return lambda loop, real, *arguments: real(*arguments) if is_debugger() else replacement(loop, real, *arguments)


REPLACEMENTS: Final[dict[str, Replacement]] = {
    "os.kill": _except_in_debugger(_kill),
    "_signal.raise_signal": _except_in_debugger(_raise_signal),
    "_signal.signal": _except_in_debugger(_signal),
    "_signal.getsignal": _except_in_debugger(_getsignal),
    "_signal.getitimer": lambda loop, real, which: (0.0, 0.0),
}
