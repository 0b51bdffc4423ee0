"""The events that wait for the clients of a server: whose ring has room again, and how much one user may have waiting.

A client takes the wake-up byte of every event off its socket. The kernel reports that as room in the socket, and the ring is
refilled at once.

Source: docs/protocol/ipc.md §4.2 and §4.6; epoll(7), "edge-triggered".
"""

from __future__ import annotations

import asyncio
import ctypes
import select
from typing import Protocol

OVERFLOW_LIMIT = 128 << 20
"""Bytes of events that wait for one client at most."""

USER_OVERFLOW_LIMIT = 2 * OVERFLOW_LIMIT
"""The same for all clients of one user; it follows the limit of one client where that is configured."""

SHORTEST_RETRY = 0.0005
LONGEST_RETRY = 0.05
"""Seconds between two looks at rings that were full. The timer is for clients that take the bytes before the events."""

TRIM_BYTES = 32 << 20
"""Where so much has waited and most of it is gone, the memory goes back to the system."""

_libc = ctypes.CDLL(None)
_malloc_trim = getattr(_libc, "malloc_trim", None)
"""glibc keeps what was freed between other blocks until it is asked; other C libraries have no such call."""
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_LARGEST_MESSAGE = 2 << 20
"""More than any request or event has."""


class Waiting(Protocol):
    """The event side of one connection: an ``EventQueue`` whose ring was full."""

    descriptor: int
    uid: int
    queued_bytes: int

    def retry(self) -> bool:
        """Move what fits into the ring; whether anything did."""

    def overflow(self, reason: str) -> None:
        """Too much waits."""


class Backlog:
    """The clients of a server for which events wait."""

    def __init__(self, loop: asyncio.AbstractEventLoop, limit: int = OVERFLOW_LIMIT) -> None:
        """``limit`` is that of one client, in bytes."""
        self.limit = limit
        self.user_limit = limit * USER_OVERFLOW_LIMIT // OVERFLOW_LIMIT
        self._loop = loop
        self._waiting: dict[int, Waiting] = {}
        self._by_user: dict[int, int] = {}
        self._total = self._peak = 0
        self._handle: asyncio.TimerHandle | None = None
        self._delay = SHORTEST_RETRY
        if _malloc_trim is not None:
            # By default glibc gives 128 KiB back at once, and takes them anew with the next large message: 50 µs of page faults.
            _libc.mallopt(_M_TRIM_THRESHOLD, TRIM_BYTES)
            _libc.mallopt(_M_MMAP_THRESHOLD, _LARGEST_MESSAGE)
        self._poll = select.epoll()
        loop.add_reader(self._poll.fileno(), self._taken)

    def close(self) -> None:
        """Let go of the loop, after the last client. Repeatable."""
        if not self._poll.closed:
            self._loop.remove_reader(self._poll.fileno())
            self._poll.close()

    def add(self, client: Waiting) -> None:
        """Refill the client's ring until it is removed."""
        if client.descriptor not in self._waiting:
            self._waiting[client.descriptor] = client
            # The present room is reported, too: what the client has taken since its ring was full is not missed.
            self._poll.register(client.descriptor, select.EPOLLOUT | select.EPOLLET)
            self._look_soon()

    def remove(self, client: Waiting) -> None:
        """Nothing waits for it any more. Its socket must still be open."""
        if self._waiting.pop(client.descriptor, None) is not None:
            self._poll.unregister(client.descriptor)
        if not self._waiting and self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def count(self, uid: int, size: int) -> None:
        """``size`` more bytes wait for a user's clients, or fewer. Past the limit, the client with the most gives way."""
        self._total += size
        self._peak = max(self._peak, self._total)
        waiting = self._by_user.pop(uid, 0) + size
        if waiting:
            self._by_user[uid] = waiting
        if size > 0 and waiting > self.user_limit:
            largest = max((client for client in self._waiting.values() if client.uid == uid), key=lambda c: c.queued_bytes)
            largest.overflow(f"{waiting} bytes of events are queued for clients of user {uid}; the limit is {self.user_limit}")
        elif self._peak >= TRIM_BYTES and self._total < self._peak // 4:
            self._peak = self._total
            if _malloc_trim is not None:
                self._loop.call_soon(_malloc_trim, 0)

    def fill(self, client: Waiting) -> float:
        """How much of what may wait for a client does so, 0 to 1. Its user's other programs may have left less than its limit."""
        others = self._by_user.get(client.uid, 0) - client.queued_bytes
        return client.queued_bytes / max(1, min(self.limit, self.user_limit - others))

    def _taken(self) -> None:
        """Clients have taken wake-up bytes."""
        for descriptor, _events in self._poll.poll(0):
            client = self._waiting.get(descriptor)
            if client is not None and not client.retry():
                self._look_soon()

    def _look_soon(self) -> None:
        if self._handle is None or self._delay > SHORTEST_RETRY:
            self._arm(SHORTEST_RETRY)

    def _arm(self, delay: float) -> None:
        if self._handle is not None:
            self._handle.cancel()
        self._delay = delay
        self._handle = self._loop.call_later(delay, self._expired)

    def _expired(self) -> None:
        self._handle = None
        progress = False
        for client in list(self._waiting.values()):
            progress = client.retry() or progress
        if self._waiting and self._handle is None:
            self._arm(SHORTEST_RETRY if progress else min(self._delay * 2, LONGEST_RETRY))
