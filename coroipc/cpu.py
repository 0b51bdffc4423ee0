"""Detects whether the CPU supports shared ring buffers, and provides a memory barrier for weakly ordered CPUs.

x86-64 preserves the order of loads and the order of stores. aarch64 does not, so the rings call ``fence`` wherever libqb uses an
acquire load or a release store. Callers test ``WEAKLY_ORDERED`` first to avoid the call on x86-64.
"""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Callable
from functools import partial
from typing import Final

_MACHINE: Final = os.uname().machine
_SEQUENTIALLY_CONSISTENT: Final = 5
"""C11's memory_order_seq_cst."""

WEAKLY_ORDERED: Final[bool] = _MACHINE != "x86_64"


def _load_fence() -> Callable[[], object] | None:
    """Load C11's ``atomic_thread_fence`` from GCC's libatomic, since Python has no memory barrier."""
    try:
        function = ctypes.PyDLL("libatomic.so.1")["atomic_thread_fence"]
    except (OSError, AttributeError):
        return None
    function.restype = None
    return partial(function, _SEQUENTIALLY_CONSISTENT)


def _refusal() -> str | None:
    supported = "corosyncd and its libraries need 64-bit Python on x86-64 or little-endian aarch64"
    if sys.byteorder != "little":
        return f"unsupported CPU {_MACHINE}: big-endian byte order is not handled; {supported}"
    if _MACHINE not in ("x86_64", "aarch64"):
        return f"unsupported CPU {_MACHINE}: its memory ordering and structure layouts are not handled; {supported}"
    if sys.maxsize < 2**32:
        return f"unsupported 32-bit Python on {_MACHINE}: {supported}"
    if WEAKLY_ORDERED and _fence is None:
        return "libatomic.so.1 is required for memory barriers on aarch64; install the package libatomic1 or libatomic"
    return None


def _no_fence() -> None:
    raise NotImplementedError("no memory barrier is loaded on this platform")


_fence: Final = _load_fence() if WEAKLY_ORDERED else None

fence: Final[Callable[[], object]] = _fence or _no_fence
"""A full memory barrier. Available only if ``WEAKLY_ORDERED``."""
REFUSAL: Final = _refusal()
"""Why shared rings would be unsafe on this platform, or None if it is supported."""
