"""Runs commands on several nodes in parallel, under one deadline."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple, TypeVar

from corosyncctl.tool import printable

K = TypeVar("K")

SSH: Final = ("ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=10")
TIMEOUT_SECONDS: Final = 20.0


class Reply(NamedTuple):
    """A command's standard output, and why it failed; ``error`` is empty on success."""

    output: str
    error: str


def command(host: str, line: str) -> list[str]:
    """Return the command line that runs ``line`` in the login shell of a host, whatever its name looks like."""
    return [*SSH, "--", host, line]


def run_all(
    commands: Mapping[K, Sequence[str]],
    stdin: bytes | Mapping[K, bytes] = b"",
    timeout: float | None = None,
    done: Callable[[K, Reply], None] | None = None,
) -> dict[K, Reply]:
    """Run the commands, and call ``done`` as each finishes. Raises OSError if one cannot be started.

    A command is killed after ``timeout`` seconds (default: TIMEOUT_SECONDS), or when an exception interrupts the caller. Its
    remote part may still run later.
    """
    with ThreadPoolExecutor(len(commands) or 1) as pool, ExitStack() as stack:
        replies = {}
        for key, words in commands.items():
            # In its own session, so that a hangup of the terminal cannot interrupt it halfway.
            pipe = subprocess.PIPE
            process = subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True)
            stack.callback(_kill, process)
            data = stdin if isinstance(stdin, bytes) else stdin[key]
            replies[key] = pool.submit(_reply, process, data, timeout or TIMEOUT_SECONDS)
        keys = {reply: key for key, reply in replies.items()}
        for reply in as_completed(keys):
            if done:
                done(keys[reply], reply.result())
        return {key: reply.result() for key, reply in replies.items()}


def _reply(process: subprocess.Popen[bytes], stdin: bytes, timeout: float) -> Reply:
    with process:
        try:
            output, errors = process.communicate(stdin, timeout)
        except subprocess.TimeoutExpired:
            _kill(process)
            return Reply("", f"no reply within {timeout:g} s")
    lines = errors.decode(errors="replace").strip().splitlines() or [f"exit status {process.returncode}"]
    return Reply(output.decode(errors="replace"), printable(lines[-1]) if process.returncode else "")


def _kill(process: subprocess.Popen[bytes]) -> None:
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
