"""Runs calls in forked processes that remove their labs when they are interrupted.

Each worker has its own session, so that it gets its own share of the CPU, and can have workers.
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys
import traceback
from collections.abc import Callable, Generator, Mapping
from functools import partial
from typing import Final, TypeVar

from devtools import process_pool

K = TypeVar("K")
R = TypeVar("R")

_PR_SET_PDEATHSIG: Final = 1


def interrupt_once() -> None:
    """Turn the first terminating signal into KeyboardInterrupt. Ignore later ones, which would abort the cleanup."""
    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # Respect nohup.
        numbers.append(signal.SIGHUP)

    def interrupt(*_: object) -> None:
        for number in numbers:
            signal.signal(number, lambda *_: None)
        raise KeyboardInterrupt

    def discarded(unraisable: sys.UnraisableHookArgs) -> None:
        sys.__unraisablehook__(unraisable)
        if unraisable.exc_type is KeyboardInterrupt:  # It hit a finalizer, so no cleanup has begun.
            interrupt_once()

    sys.unraisablehook = discarded
    for number in numbers:
        signal.signal(number, interrupt)


def in_parallel(calls: Mapping[K, Callable[[], R]], jobs: int, failed: Callable[[str], R]) -> Generator[tuple[K, R]]:
    """Yield each call's key and result as it finishes. A call that raises or dies gives ``failed(reason)``."""
    in_sessions = ((key, partial(_in_session, call, failed)) for key, call in calls.items())
    return process_pool.as_completed(in_sessions, jobs, lambda _key, reason: failed(reason), daemon=False)


def _in_session(call: Callable[[], R], failed: Callable[[str], R]) -> R:
    interrupt_once()
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)  # Clean up even if the parent is killed.
    os.setsid()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})  # The lab's daemons inherit the mask.
    try:
        return call()
    except Exception as error:
        traceback.print_exc()
        return failed(f"{type(error).__name__}: {error}".splitlines()[0])
