"""Process-wide settings for a command's entry point. Library code must not apply them."""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Sequence


def command_line(arguments: Sequence[str] | None) -> Sequence[str]:
    """The arguments of a command: those given to its ``main``, or the process's own.

    A process of its own is set up as a C program is: SIGINT and SIGPIPE end it, and undecodable text passes unchanged.
    """
    if arguments is not None:
        return arguments
    gc.freeze()  # Or the collector looks through all modules once more before the process ends: a tenth of the command's time.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name) or open(os.devnull, "w")  # noqa: SIM115  # The caller may have closed it.
        stream.reconfigure(encoding="utf-8", errors="surrogateescape")
        setattr(sys, name, stream)
    return sys.argv[1:]
