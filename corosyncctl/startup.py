"""Process-wide settings for a command's entry point. Library code must not apply them."""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Sequence

SYSTEM_DIRECTORIES = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
"""Searched after PATH, which lacks some of them under su, cron and ssh."""
_COLLECTION_THRESHOLD = 100_000
"""Allocations between collections. Most commands finish with fewer, and their imports create little garbage."""
_DEFAULT_THRESHOLDS = gc.get_threshold()


def command_line(arguments: Sequence[str] | None) -> Sequence[str]:
    """Return the arguments passed to a command's ``main``, or else those of the process.

    In the second case, make the process behave like a C program: SIGINT and SIGPIPE terminate it, and undecodable bytes pass
    through unchanged. Also complete PATH, so that no installed program is taken to be absent.
    """
    if arguments is not None:
        return arguments
    path = (os.environ.get("PATH") or os.defpath).split(os.pathsep)
    os.environ["PATH"] = os.pathsep.join(dict.fromkeys((*path, *SYSTEM_DIRECTORIES)))
    gc.freeze()  # Avoids a full collection at exit, which takes a tenth of the command's run time.
    gc.set_threshold(_COLLECTION_THRESHOLD)
    gc.enable()  # The launcher has disabled it for the imports.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name) or open(os.devnull, "w")  # noqa: SIM115  # The caller may have closed it.
        stream.reconfigure(encoding="utf-8", errors="surrogateescape")
        setattr(sys, name, stream)
    return sys.argv[1:]


def collect_as_usual() -> None:
    """Restore Python's garbage collection, for a command that keeps running."""
    gc.set_threshold(*_DEFAULT_THRESHOLDS)
