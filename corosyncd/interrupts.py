"""Keeps the simulator and the lab from losing an interrupt."""

from __future__ import annotations

import sys
from functools import partial
from types import FrameType


def reraise_lost_interrupts() -> None:
    """Python discards a KeyboardInterrupt that arrives during a finalizer. From now on, raise it again at the next call."""
    report = sys.unraisablehook

    def hook(unraisable: sys.UnraisableHookArgs) -> None:
        if isinstance(unraisable.exc_value, KeyboardInterrupt):
            # A second signal would be handled inside this hook, and discarded too.
            sys.setprofile(partial(_raise_at_call, unraisable.exc_value))
        else:
            report(unraisable)

    sys.unraisablehook = hook


def _raise_at_call(interrupt: KeyboardInterrupt, _frame: FrameType, event: str, _argument: object) -> None:
    if event in ("call", "c_call"):
        raise interrupt  # This also removes the profile function.
