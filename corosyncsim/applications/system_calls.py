"""Applies the simulator's rule: a call that acts on the process or the host is simulated, or raises SimulationError.

Many such calls have no audit event, so the functions themselves are redirected. A test lists the remaining functions of ``os``,
``signal``, ``sys``, ``resource``, ``atexit`` and ``faulthandler``, and fails when a new version of Python adds one.
"""

from __future__ import annotations

import os
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from corosyncsim.applications import exits, settings, signals
from corosyncsim.applications.loop import Loop
from corosyncsim.applications.open_files import close_descriptor, file_of, open_descriptor, open_stream
from corosyncsim.applications.redirect import Redirections, Replacement
from corosyncsim.applications.sandbox import SIGNAL, SUBPROCESS, is_debugger, is_restricted, refuse

_SHARED: Final = "it would act on the real process, which runs pytest and all simulated ones; skip it, or test on local_cluster"
_INHERITED: Final = "this file descriptor belongs to the real process, which runs pytest; use a copy from os.dup()"
_TIMER: Final = "a timer of the operating system cannot be simulated; use loop.call_later() or asyncio.timeout()"
_REFUSED: Final = {
    SUBPROCESS: {
        "os": "fork forkpty system posix_spawn posix_spawnp wait wait3 wait4 waitid waitpid pidfd_open",
        "_posixsubprocess": "fork_exec",
    },
    SIGNAL: {"os": "killpg", "_signal": "pthread_kill pidfd_send_signal", "_thread": "interrupt_main"},
    "waiting for signals and blocking them cannot be simulated; use signal.signal() or loop.add_signal_handler()": {
        "_signal": "pause sigwait sigwaitinfo sigtimedwait pthread_sigmask siginterrupt set_wakeup_fd",
    },
    _TIMER: {
        "os": "timerfd_create timerfd_settime timerfd_settime_ns",
        "_signal": "alarm setitimer",
        "faulthandler": "dump_traceback_later",
    },
    "this kind of lock belongs to the real process, so it would exclude no simulated one; use fcntl.flock()": {
        "os": "lockf",
        "fcntl": "lockf",
    },
    "it would change the real host; choose a date with time_machine.travel()": {"time": "clock_settime clock_settime_ns"},
    "it would change the real host": {"_socket": "sethostname"},
    _SHARED: {
        "os": "setuid seteuid setreuid setresuid setgid setegid setregid setresgid setgroups initgroups chroot setns unshare "
        "setsid setpgid setpgrp tcsetpgrp login_tty nice setpriority sched_setaffinity sched_setparam sched_setscheduler "
        "closerange",
        "sys": "addaudithook remote_exec activate_stack_trampoline deactivate_stack_trampoline _setprofileallthreads "
        "_settraceallthreads _baserepl",
        "resource": "setrlimit",
        "faulthandler": "register _fatal_error_c_thread _read_null _sigabrt _sigfpe _sigsegv _stack_overflow",
    },
}
"""The names of the refused functions, by reason and module."""
_WITHOUT_EFFECT: Final = {
    "os.register_at_fork": None,
    "faulthandler.enable": None,
    "faulthandler.disable": False,
    "faulthandler.unregister": False,
    "faulthandler.cancel_dump_traceback_later": None,
    **dict.fromkeys(("gc.enable", "gc.freeze", "gc.set_threshold")),
}
"""The results of the calls that concern only what a simulated process cannot do: fork, crash Python, or time its collector."""


def _refusing(
    name: str,
    reason: str,
    applies: Callable[..., bool] = lambda *unused, **options: is_restricted(),
    otherwise: Replacement = lambda loop, real, /, *arguments, **keywords: real(*arguments, **keywords),
) -> Replacement:
    """Return a replacement for a call. ``applies`` takes the loop and the call's arguments."""

    def call(loop: Loop, real: Callable[..., object], *arguments: object, **keywords: object) -> object:
        if applies(loop, *arguments, **keywords):
            refuse(f"{name.replace('_signal.', 'signal.').replace('_socket.', 'socket.')}(): {reason}")
        return otherwise(loop, real, *arguments, **keywords)

    return call


def _returning(result: object) -> Replacement:
    return lambda loop, real, *arguments, **keywords: result if is_restricted() else real(*arguments, **keywords)


def _is_inherited(loop: Loop, fd: int, *unused: object) -> bool:
    """Return whether a descriptor is not the caller's to close or change. The test itself may close those of its fixtures."""
    if loop.inherited_files.get(fd) is None or (fd > 2 and loop.owner() is loop.test):
        return False
    return loop.inherited_files[fd] == file_of(fd) and is_restricted()


def _takes_inherited(loop: Loop, file: object, *arguments: object, closefd: object = True, **unused: object) -> bool:
    """Return whether ``open`` would return an object that later closes such a descriptor."""
    return isinstance(file, int) and bool(arguments[5] if arguments[5:] else closefd) and _is_inherited(loop, file)


def _sets_limits(loop: Loop, pid: int, resource: int, limits: Any = None) -> bool:
    return limits is not None and is_restricted()


REPLACEMENTS: Final[dict[str, Replacement]] = {
    **{
        f"{module}.{name}": _refusing(f"{module}.{name}", reason)
        for reason, modules in _REFUSED.items()
        for module, names in modules.items()
        for name in names.split()
    },
    # Not even an import may replace the real process.
    **{name: _refusing(name, SUBPROCESS, lambda *unused, **options: not is_debugger()) for name in ("os.execv", "os.execve")},
    **{name: _refusing(name, _INHERITED, _is_inherited) for name in ("os.set_blocking", "os.set_inheritable")},
    "_io.open": _refusing("open", _INHERITED, _takes_inherited, open_stream),
    "os.close": _refusing("os.close", _INHERITED, _is_inherited, close_descriptor),
    **dict.fromkeys(("os.open", "os.dup"), open_descriptor),
    "os.dup2": _refusing("os.dup2", _INHERITED, lambda loop, fd, fd2, inheritable=True: _is_inherited(loop, fd2)),
    "resource.prlimit": _refusing("resource.prlimit", _SHARED, _sets_limits),
    **{name: _returning(result) for name, result in _WITHOUT_EFFECT.items()},
    **exits.REPLACEMENTS,
    **settings.REPLACEMENTS,
    **signals.REPLACEMENTS,
}
_REDIRECTIONS: Final = Redirections(REPLACEMENTS)


@contextmanager
def simulated_calls(loop: Loop) -> Iterator[None]:
    """Put the rule in force, and afterwards undo what the test has changed in the real process."""
    weakref.finalize(loop, int).detach()  # The first one registers an atexit function, which runs those of the whole program.
    loop.inherited_files = {int(name): file_of(int(name)) for name in os.listdir("/proc/self/fd")}
    loop.test.settings.save([settings.RECURSION_LIMIT, *settings.ASSIGNED])
    try:
        with _REDIRECTIONS.applied():
            yield
    finally:
        loop.test.settings.swap()
        for incarnation in loop.incarnations:
            incarnation.settings.clear()
