"""Gives simulated code the simulator's clock, through every function of ``time`` and ``datetime``.

time-machine supplies the time of day, and ``redirect`` the clocks that it leaves real. A test chooses its date with a
``time_machine.travel`` of its own, which then ticks by virtual time.
"""

from __future__ import annotations

import logging
import os
import resource
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final
from unittest.mock import patch

import _time_machine
import time_machine

from corosyncsim.applications.loop import Loop
from corosyncsim.applications.redirect import Redirections, Replacement
from corosyncsim.applications.sandbox import is_restricted, refuse, this_thread
from corosyncsim.applications.settings import Variable

BEGINNING: Final = 1_800_000_000
"""The time of day at which every simulation begins: 2027-01-15 08:00 UTC."""
_NANOSECONDS: Final = 10**9
_CLOCK_REALTIME_COARSE, _CLOCK_MONOTONIC_COARSE = 5, 6
_TIMES_OF_DAY: Final = (time.CLOCK_REALTIME, _CLOCK_REALTIME_COARSE, time.CLOCK_TAI)
_UPTIMES: Final = (time.CLOCK_MONOTONIC, _CLOCK_MONOTONIC_COARSE, time.CLOCK_MONOTONIC_RAW, time.CLOCK_BOOTTIME)
_real_time_ns: Final = _time_machine.original_time_ns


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
    if clock in _TIMES_OF_DAY:
        return time.time_ns()
    if clock in _UPTIMES:
        return _monotonic_ns(loop)
    real(clock)  # It raises the error for an unknown clock. The others measure CPU time.
    return _cpu_time_ns(loop)


def _times(loop: Loop, real: object) -> os.times_result:
    return os.times_result((0.0, 0.0, 0.0, 0.0, loop.read_clock()))


def _getrusage(loop: Loop, real: Callable[[int], resource.struct_rusage], who: int) -> resource.struct_rusage:
    return resource.struct_rusage((_cpu_time(loop, real), 0.0, *real(who)[2:]))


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
    return _real_time_ns() if loop is None else BEGINNING * _NANOSECONDS + _monotonic_ns(loop)


REPLACEMENTS: Final[dict[str, Replacement]] = {
    "time.monotonic": _monotonic,
    "time.monotonic_ns": _monotonic_ns,
    "time.perf_counter": _monotonic,
    "time.perf_counter_ns": _monotonic_ns,
    "time.process_time": _cpu_time,
    "time.process_time_ns": _cpu_time_ns,
    "time.thread_time": _cpu_time,
    "time.thread_time_ns": _cpu_time_ns,
    "time.clock_gettime": lambda loop, real, clock: _clock_gettime_ns(loop, real, clock) / _NANOSECONDS,
    "time.clock_gettime_ns": _clock_gettime_ns,
    "time.ctime": _ctime,
    "time.asctime": _asctime,
    "time.sleep": _sleep,
    "os.times": _times,
    "resource.getrusage": _getrusage,
}
_REDIRECTIONS: Final = Redirections(REPLACEMENTS)


@contextmanager
def virtual_clocks() -> Iterator[None]:
    """Make the clocks virtual in simulated code. They stay real in other threads."""
    started: Any = vars(logging)["_startTime"]  # The origin of a record's relativeCreated. From 3.13, it is in nanoseconds.
    with ExitStack() as stack:
        stack.enter_context(_virtual_time_of_day())
        stack.enter_context(patch.object(logging, "_startTime", BEGINNING * (_NANOSECONDS if isinstance(started, int) else 1)))
        stack.enter_context(_REDIRECTIONS.applied())
        yield


@contextmanager
def _virtual_time_of_day() -> Iterator[None]:
    """Travel beneath the test's own travels, which may have begun earlier and may end later.

    One that is under way is at its destination at virtual time 0, and ticks by the real clock again afterwards.
    """
    travellers: list[Any] = time_machine.traveller_stack
    starts = {each: (each._requested, getattr(each, "_real_start_timestamp_ns", 0)) for each in travellers}
    with (
        time_machine.travel(time.time()) as ours,
        patch.object(_time_machine, "original_time_ns", _time_of_day_ns),
    ):
        vars(ours)["time_ns"] = _time_of_day_ns
        travellers.insert(0, travellers.pop())
        try:
            for each in starts:
                each._requested, each._real_start_timestamp_ns = True, BEGINNING * _NANOSECONDS
            yield
        finally:
            travellers.remove(ours)
            for each in travellers:
                each._requested, each._real_start_timestamp_ns = starts.get(each, (False, 0))
            travellers.append(ours)


@contextmanager
def fixed_time_zone() -> Iterator[None]:
    """Replace the machine's time zone by UTC, in all threads. One that the test has chosen by travelling is kept."""
    with ExitStack() as stack:
        if not any(each._destination_tzname for each in time_machine.traveller_stack):
            zone = Variable("TZ")
            stack.callback(zone.set, zone.get())
            zone.set("UTC")
        yield
