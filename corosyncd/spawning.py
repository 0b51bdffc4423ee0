"""Starts programs from the executive without ever waiting for them.

``subprocess`` blocks until the child has called exec. The child does not inherit real-time priority, so on an overloaded host
that would stall the ring.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Mapping, Sequence
from typing import Final

from coroipc.syscalls import pidfd_open

NOT_EXECUTED: Final = 127
"""The exit status if exec fails. The reason is on the child's standard error."""


class Child:
    """A running program. Use it with ``async with``, which kills and reaps it."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], outputs: Sequence[int]) -> None:
        """Start ``command``, with ``outputs`` as its descriptors 1, 2 and so on. Raises OSError."""
        self._status: int | None = None
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # The child must not run the parent's handlers.
        try:
            self.pid = os.fork()
            if self.pid == 0:
                _execute(command, environment, outputs)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        try:
            self._pidfd = pidfd_open(self.pid)
        except OSError:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
            raise

    async def wait(self) -> int:
        """Wait for the child to exit, and return its exit status or the negated signal number."""
        loop, ended = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self._pidfd, ended.set)
        try:
            await ended.wait()
        finally:
            loop.remove_reader(self._pidfd)
        if self._status is None:
            self._status = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        return self._status

    async def __aenter__(self) -> Child:
        return self

    async def __aexit__(self, *unused: object) -> None:
        try:
            if self._status is None:
                os.kill(self.pid, signal.SIGKILL)
                await self.wait()
        finally:
            os.close(self._pidfd)


def _execute(command: Sequence[str], environment: Mapping[str, str], outputs: Sequence[int]) -> None:
    """Set up the descriptors and execute the command in the forked child. Never returns."""
    try:
        for number, descriptor in enumerate((os.open(os.devnull, os.O_RDONLY), *outputs)):
            os.set_inheritable(os.dup2(descriptor, number), True)
        signal.set_wakeup_fd(-1)
        os.closerange(len(outputs) + 1, os.sysconf("SC_OPEN_MAX"))
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        os.execvpe(command[0], list(command), environment)
    except OSError as error:
        os.write(2, str(error.strerror).encode())
    finally:
        os._exit(NOT_EXECUTED)
