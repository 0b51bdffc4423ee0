"""Gives each simulated process its own pid, and random numbers that follow the seed.

``uuid4``, ``secrets`` and ``SystemRandom`` all read ``os.urandom``. State that outlives the run gets real values: a module's
globals while it is imported, and the names of temporary files. It would otherwise draw numbers in one run and not in the next.
"""

from __future__ import annotations

import os
import random
import sys
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any, Final
from unittest.mock import patch

from corosyncsim.applications.loop import Loop
from corosyncsim.applications.redirect import redirected
from corosyncsim.applications.sandbox import IMPORTER, is_called_from, this_thread

_OUTLIVE_THE_RUN: Final = (IMPORTER, "tempfile.py")
_DETECT_FORKS: Final = ("coroipc.", "libcpg.")
"""These compare pids to detect a fork, and would take the test's look at a process's replica for one."""
_HARDWARE_ADDRESS: Final = 0x03_00_00_00_00_01
"""For ``uuid1``, which under time-machine would start a subprocess to find the real one."""


def _outlives_the_run() -> bool:
    return is_called_from(_OUTLIVE_THE_RUN, sys._getframe())


def _getpid(loop: Loop, real: Callable[[], int]) -> int:
    caller = sys._getframe(2).f_globals.get("__name__", "")
    return real() if caller.startswith(_DETECT_FORKS) or _outlives_the_run() else loop.owner().pid


def _urandom(loop: Loop, real: Callable[..., bytes], size: int, flags: int = 0) -> bytes:
    return real(size) if _outlives_the_run() else loop.owner().entropy.randbytes(size)


@contextmanager
def seeded(seed: int) -> Iterator[None]:
    """Seed the ``random`` module, and redirect the operating system's random numbers and the pid."""
    real_seed = random.Random.seed

    def seed_generator(generator: random.Random, a: Any = None, version: int = 2) -> None:
        """Without a seed, ``Random`` would read the operating system's entropy in C."""
        real_seed(generator, os.urandom(16) if a is None and this_thread.loop is not None else a, version)

    with ExitStack() as stack:
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)
        stack.enter_context(patch.object(random.Random, "seed", seed_generator))
        stack.enter_context(patch.object(random, "seed", partial(seed_generator, vars(random)["_inst"])))
        stack.enter_context(patch.object(uuid, "_node", _HARDWARE_ADDRESS))
        stack.enter_context(redirected(os, "getpid", _getpid))
        for name in {"urandom", "getrandom"} & vars(os).keys():  # Some builds of Python lack the second.
            stack.enter_context(redirected(os, name, _urandom))
        yield
