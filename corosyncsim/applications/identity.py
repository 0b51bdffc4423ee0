"""Gives each simulated process its host's name, and random numbers that follow the seed.

``uuid4``, ``secrets`` and ``SystemRandom`` all read ``os.urandom``. State that outlives the run gets real values: a module's
globals while it is imported, and the names of temporary files. It would otherwise draw numbers in one run and not in the next.

The pid stays real, because libraries take a change of it for a fork.
"""

from __future__ import annotations

import os
import platform
import random
import sys
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any, Final
from unittest.mock import patch

from corosyncsim.applications.loop import Loop
from corosyncsim.applications.redirect import Redirections, Replacement
from corosyncsim.applications.sandbox import IMPORTER, is_called_from, this_thread

_OUTLIVE_THE_RUN: Final = (IMPORTER, "/tempfile.py")
_HARDWARE_ADDRESS: Final = 0x03_00_00_00_00_01
"""For ``uuid1``, which under time-machine would start a subprocess to find the real one."""


def _outlives_the_run() -> bool:
    return is_called_from(_OUTLIVE_THE_RUN, sys._getframe())


def _gethostname(loop: Loop, real: Callable[[], str]) -> str:
    return real() if _outlives_the_run() else loop.owner().host_name


def _gethostbyaddr(loop: Loop, real: Callable[[str], object], name: str) -> object:
    """``socket.getfqdn`` looks up the host's own name."""
    return (name, [], ["127.0.0.1"]) if name == loop.owner().host_name else real(name)


def _uname(loop: Loop, real: Callable[[], os.uname_result]) -> os.uname_result:
    system, name, *others = real()
    return os.uname_result((system, _gethostname(loop, lambda: name), *others))


class _Uname(platform.uname_result):
    """Stands in for the result that ``platform`` caches for the whole process."""

    processor = ""
    """Unknown, because ``platform`` would start a subprocess to find it."""

    @property
    def node(self) -> str:
        return os.uname().nodename

    def __iter__(self) -> Iterator[str]:
        return iter((self.system, self.node, self.release, self.version, self.machine, self.processor))


def _urandom(loop: Loop, real: Callable[..., bytes], size: int, flags: int = 0) -> bytes:
    return real(size) if _outlives_the_run() else loop.owner().entropy.randbytes(size)


REPLACEMENTS: Final[dict[str, Replacement]] = {
    "os.urandom": _urandom,
    "os.getrandom": _urandom,
    "os.uname": _uname,
    "_socket.gethostname": _gethostname,
    "_socket.gethostbyaddr": _gethostbyaddr,
}
_REDIRECTIONS: Final = Redirections(REPLACEMENTS)


@contextmanager
def seeded(seed: int) -> Iterator[None]:
    """Seed the ``random`` module, and redirect the operating system's random numbers and host name."""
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
        stack.enter_context(patch.object(platform, "_uname_cache", _Uname(*os.uname())))
        stack.enter_context(_REDIRECTIONS.applied())
        yield
