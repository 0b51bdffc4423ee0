"""How every process of the daemon is set up, and how it exits after an internal error."""

from __future__ import annotations

import os
import traceback
from collections.abc import Callable
from typing import NamedTuple, NoReturn

from corosyncd.confinement.policy import Policy, Result, confine
from corosyncd.daemon.system import process


class Protection(NamedTuple):
    """The result of ``set_up``."""

    confinement: Result | None
    """None if the process has no policy."""
    lock_error: str
    """Why the memory is not locked; empty if it is."""


def set_up(role: str, policy: Policy | None, name: str = "") -> Protection:
    """Lock this process's memory, confine it, and set its title as ``process.set_title`` does.

    Memory locks are not inherited, and a confined process cannot take one.
    """
    lock_error = process.lock_memory()
    confinement = None if policy is None else confine(policy)
    process.set_title(role, name)
    return Protection(confinement, lock_error)


def crash(status: int, error: BaseException, report: Callable[[BaseException], object] = traceback.print_exception) -> NoReturn:
    """Report an internal error and exit with ``status``, even if the report fails.

    No pending callback or cleanup runs, since it would act on the state of an interrupted step. The daemon's other processes
    clean up as they do after SIGKILL.
    """
    try:
        report(error)
    finally:
        os._exit(status)


def describe(error: BaseException) -> str:
    """Return an error's traceback, or only its type if formatting fails, as it may when memory has run out."""
    try:
        return "".join(traceback.format_exception(error)).rstrip("\n")
    except Exception:
        return type(error).__name__
