"""Waiting for what has no event and for commands, always with a limit, and the error of everything that does not happen."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, TypeVar

T = TypeVar("T")

DEADLINE: Final = 90.0
"""Seconds for anything to happen: far more than an idle machine needs, so that a busy one is slow and not wrong."""
POLL_SECONDS: Final = 0.02


class LabError(Exception):
    """A lab could not be built, or what was waited for did not happen; the text has the logs that tell why."""


def execute(
    *command: str | Path, check: bool = True, timeout: float = DEADLINE, env: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a command to its end; LabError with its output where it fails and ``check`` is true."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=timeout, check=False, env=env)
    if check and done.returncode != 0:
        raise LabError(f"{' '.join(words)}: exit status {done.returncode}\n{done.stdout}{done.stderr}")
    return done


def wait_until(probe: Callable[[], T], what: str, explain: Callable[[], str] = str, timeout: float = DEADLINE) -> T:
    """Call ``probe`` until its answer is true, and return that; LabError with ``explain()`` after ``timeout`` seconds."""
    deadline = time.monotonic() + timeout
    while True:
        answer = probe()
        if answer:
            return answer
        if time.monotonic() > deadline:
            raise LabError(f"timed out after {timeout:.0f} s waiting for {what}\n{explain()}")
        time.sleep(POLL_SECONDS)
