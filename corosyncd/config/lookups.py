"""Looks up host, user and group names for a reload, within one time limit.

The C library's lookups cannot be interrupted, and can wait for a server for a minute. They therefore run in a forked child.
"""

from __future__ import annotations

import os
import select
import signal
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any

import msgpack

from corosyncd.config.load import THIS_HOST
from corosyncd.config.resolver import SystemResolver, is_numeric, lookup


class Lookups:
    """The lookups of one reload."""

    def __init__(self, seconds: float, known: dict[str, str]) -> None:
        """``known`` has the addresses of the host names that need no lookup."""
        self.unanswered = False
        self._seconds = seconds
        self._known = known

    def forget(self, names: Iterable[str]) -> bool:
        """Look up these known names from now on. Return whether there were any."""
        return bool([self._known.pop(name) for name in names])

    def resolver(self, ip_version: str) -> _Resolver:
        """Return a ``resolver.Resolver``."""
        wrong = {"ipv4": True, "ipv6": False}.get(ip_version)
        return _Resolver(self, ip_version, {name: found for name, found in self._known.items() if (":" in found) != wrong})

    def user_id(self, name: str) -> int:
        """Raises KeyError or TimeoutError."""
        return self._identifier(THIS_HOST.user_id, name)

    def group_id(self, name: str) -> int:
        """Raises KeyError or TimeoutError."""
        return self._identifier(THIS_HOST.group_id, name)

    def _identifier(self, find: Callable[[str], int], name: str) -> int:
        number: int | None = self.ask(partial(find, name))
        if number is None:
            raise KeyError(name)
        return number

    def ask(self, query: Callable[[], object]) -> Any:
        """Return the result of ``query``, or None if it raises. Raises TimeoutError or OSError."""
        deadline = time.monotonic() + self._seconds
        try:
            answer = _in_child(query, deadline)
        except TimeoutError:
            self.unanswered = True
            raise
        finally:
            self._seconds = deadline - time.monotonic()
        return msgpack.unpackb(answer) if answer else None


class _Resolver(SystemResolver):
    """Resolves all new names in one child. The inherited lookups only find the local node, which a reload knows."""

    def __init__(self, lookups: Lookups, ip_version: str, known: dict[str, str]) -> None:
        super().__init__(ip_version)
        self._lookups = lookups
        self._found: dict[str, str | None] = dict(known)

    def prepare(self, names: Iterable[str]) -> None:
        new = [name for name in names if name not in self._found and not is_numeric(name)]
        if new:
            with suppress(TimeoutError):
                self._found.update(zip(new, self._lookups.ask(partial(self._resolve, new)) or (), strict=False))

    def _resolve(self, names: list[str]) -> list[str | None]:
        system = SystemResolver(self._ip_version)
        system.prepare(names)
        return [system.lookup(name) for name in names]

    def lookup(self, name: str) -> str | None:
        if name not in self._found and is_numeric(name):
            return lookup(name, self._ip_version)
        self.prepare([name])
        if name not in self._found:
            raise TimeoutError
        return self._found[name]


def _in_child(query: Callable[[], object], deadline: float) -> bytes:
    if time.monotonic() >= deadline:
        raise TimeoutError
    # The child must not run this process's handlers, and no handler may interrupt the clean-up.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        reader, writer = os.pipe()
        with open(reader, "rb", 0):
            with open(writer, "wb", 0):
                if (pid := os.fork()) == 0:
                    _answer(query, writer)
            try:
                with suppress(OSError):  # The ring waits for the child, so it needs this process's priority.
                    os.sched_setscheduler(pid, os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK, os.sched_getparam(0))
                return _read_until(reader, deadline)
            finally:
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _answer(query: Callable[[], object], writer: int) -> None:
    """Write the result in the forked child, which must not keep the ring's sockets or the lock. Never returns."""
    try:
        os.dup2(writer, 1)
        os.closerange(3, os.sysconf("SC_OPEN_MAX"))
        with open(1, "wb") as file:
            file.write(msgpack.packb(query()))
    finally:
        os._exit(0)


def _read_until(reader: int, deadline: float) -> bytes:
    answer, poll = b"", select.poll()
    poll.register(reader, select.POLLIN)
    while poll.poll(1000 * max(deadline - time.monotonic(), 0.0)):
        if not (chunk := os.read(reader, 1 << 16)):
            return answer
        answer += chunk
    raise TimeoutError
