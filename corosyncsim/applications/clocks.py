"""Gives simulated code the simulator's clock, through every function of ``time`` and ``datetime``.

time-machine supplies the time of day, and ``redirect`` the clocks that it leaves real.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final
from unittest.mock import patch

import time_machine

from corosyncsim.applications.loop import Loop
from corosyncsim.applications.redirect import Replacement, redirected
from corosyncsim.applications.sandbox import is_restricted, refuse, this_thread

BEGINNING: Final = 1_800_000_000
"""The time of day at which every simulation begins: 2027-01-15 08:00 UTC."""
_NANOSECONDS: Final = 10**9
_CLOCK_REALTIME_COARSE, _CLOCK_MONOTONIC_COARSE = 5, 6
_ORIGINS: Final = {
    **dict.fromkeys((time.CLOCK_REALTIME, _CLOCK_REALTIME_COARSE, time.CLOCK_TAI), BEGINNING),
    **dict.fromkeys((time.CLOCK_MONOTONIC, _CLOCK_MONOTONIC_COARSE, time.CLOCK_MONOTONIC_RAW, time.CLOCK_BOOTTIME), 0),
}


def _monotonic(loop: Loop, real: object) -> float:
    return loop.read_clock()


def _monotonic_ns(loop: Loop, real: object = None) -> int:
    return round(loop.read_clock() * _NANOSECONDS)


def _cpu_time(loop: Loop, real: object) -> float:
    return float(_cpu_time_ns(loop))


def _cpu_time_ns(loop: Loop, real: object = None) -> int:
    """Computing takes no virtual time. The reading still counts towards the limit of a busy loop."""
    loop.read_clock()
    return 0


def _ctime(loop: Loop, real: Callable[[float], str], seconds: float | None = None) -> str:
    return real(time.time() if seconds is None else seconds)


def _asctime(loop: Loop, real: Callable[..., str], *given: object) -> str:
    return real(*given or [time.localtime()])


def _clock_gettime_ns(loop: Loop, real: Callable[[int], float], clock: int) -> int:
    if clock in _ORIGINS:
        return _ORIGINS[clock] * _NANOSECONDS + _monotonic_ns(loop)
    real(clock)  # It raises the error for an unknown clock. The others measure CPU time.
    return _cpu_time_ns(loop)


def _sleep(loop: Loop, real: Callable[[float], None], seconds: float) -> None:
    if not seconds > 0 or not is_restricted():
        real(seconds)
    elif this_thread.worker is not None:
        this_thread.worker.sleep(seconds)
    else:
        refuse(
            "time.sleep() in the event loop cannot be simulated; use `await asyncio.sleep()` or asyncio.to_thread(), "
            "or process.pause() to test a blocked loop"
        )


def _time_of_day_ns() -> int:
    loop = this_thread.loop
    return time_machine.escape_hatch.time.time_ns() if loop is None else BEGINNING * _NANOSECONDS + _monotonic_ns(loop)


_REPLACEMENTS: Final[dict[str, Replacement]] = {
    "monotonic": _monotonic,
    "monotonic_ns": _monotonic_ns,
    "perf_counter": _monotonic,
    "perf_counter_ns": _monotonic_ns,
    "process_time": _cpu_time,
    "process_time_ns": _cpu_time_ns,
    "thread_time": _cpu_time,
    "thread_time_ns": _cpu_time_ns,
    "clock_gettime": lambda loop, real, clock: _clock_gettime_ns(loop, real, clock) / _NANOSECONDS,
    "clock_gettime_ns": _clock_gettime_ns,
    "ctime": _ctime,
    "asctime": _asctime,
    "sleep": _sleep,
}


@contextmanager
def virtual_clocks() -> Iterator[None]:
    """Make the clocks virtual in simulated code. They stay real in other threads."""
    started: Any = vars(logging)["_startTime"]  # The origin of a record's relativeCreated. From 3.13, it is in nanoseconds.
    with ExitStack() as stack:
        traveller = stack.enter_context(time_machine.travel(time.time()))
        stack.enter_context(patch.object(traveller, "time_ns", _time_of_day_ns))
        stack.enter_context(patch.object(logging, "_startTime", BEGINNING * (_NANOSECONDS if isinstance(started, int) else 1)))
        for name, replacement in _REPLACEMENTS.items():
            stack.enter_context(redirected(time, name, replacement))
        yield
