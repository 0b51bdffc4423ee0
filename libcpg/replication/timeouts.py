"""Converts the timeouts that applications pass. None and ``math.inf`` both mean no limit."""

import math
import threading

from coroipc.errors import InvalidParameter


def check_timeout(timeout: float | None) -> None:
    """Raise InvalidParameter if a timeout is negative or NaN."""
    if timeout is not None and not timeout >= 0:
        raise InvalidParameter(f"timeout: expected seconds or None, got {timeout}")


def deadline_for(timeout: float | None, now: float) -> float:
    """Convert a timeout to a deadline. Raises InvalidParameter."""
    check_timeout(timeout)
    return math.inf if timeout is None else now + timeout


def thread_timeout(seconds: float | None) -> float | None:
    """Return a timeout for a thread's wait, which raises OverflowError for a very long one."""
    return None if seconds is None or seconds >= threading.TIMEOUT_MAX else seconds
