"""Tracks the events queued for a server's clients: refills their rings, and enforces the per-user limit.

A client reads one wake-up byte from its socket for each event. The kernel then reports the socket as writable, which triggers an
immediate refill of the ring.

Source: docs/protocol/ipc.md §4.2 and §4.6; epoll(7), "edge-triggered".
"""

from __future__ import annotations

import asyncio
import ctypes
import select
from collections.abc import Iterable
from typing import Protocol

from coroipc.server.queued_events import QueuedEvents

USER_OVERFLOW_FACTOR = 2
"""The limit on the events queued for all clients of one user, in per-client limits."""

SHORTEST_RETRY = 0.0005
LONGEST_RETRY = 0.05
"""Bounds, in seconds, of the interval between attempts to refill a full ring.

A client may read a wake-up byte before it removes the event, so the ring can still be full when the socket becomes writable.
"""

TRIM_BYTES = 32 << 20
"""Once a backlog of this size has mostly drained, its memory is returned to the operating system."""

_libc = ctypes.CDLL(None)
_malloc_trim = getattr(_libc, "malloc_trim", None)
"""glibc retains freed memory in the middle of the heap until this is called. Other C libraries lack the function."""
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_LARGEST_MESSAGE = 2 << 20
"""An upper bound on the size of any request or event."""


class Waiting(Protocol):
    """The backlog's interface to an ``EventQueue`` whose ring is full."""

    descriptor: int
    uid: int
    queued_bytes: int

    def retry(self) -> bool:
        """Move as many queued events as fit into the ring, and return whether any moved."""

    def overflow(self, reason: str) -> None:
        """Handle a queue that has exceeded a limit."""


class Backlog:
    """The clients of a server that have queued events."""

    def __init__(self, loop: asyncio.AbstractEventLoop, limit: int) -> None:
        """``limit`` is the per-client limit in bytes."""
        self.limit = limit
        self.user_limit = limit * USER_OVERFLOW_FACTOR
        self._loop = loop
        self._waiting: dict[int, Waiting] = {}
        self._by_user: dict[int, QueuedEvents] = {}
        self._total = self._peak = 0
        self._handle: asyncio.TimerHandle | None = None
        self._delay = SHORTEST_RETRY
        if _malloc_trim is not None:
            # By default glibc returns blocks of 128 KiB immediately, and the next large message pays 50 µs in page faults.
            _libc.mallopt(_M_TRIM_THRESHOLD, TRIM_BYTES)
            _libc.mallopt(_M_MMAP_THRESHOLD, _LARGEST_MESSAGE)
        self._poll = select.epoll()
        loop.add_reader(self._poll.fileno(), self._taken)

    def close(self) -> None:
        """Detach from the event loop, once all clients are closed. Idempotent."""
        if not self._poll.closed:
            self._loop.remove_reader(self._poll.fileno())
            self._poll.close()

    def add(self, client: Waiting) -> None:
        """Keep refilling the client's ring until ``remove`` is called."""
        if client.descriptor not in self._waiting:
            self._waiting[client.descriptor] = client
            # epoll also reports the initial state, so reads made since the ring filled up are not missed.
            self._poll.register(client.descriptor, select.EPOLLOUT | select.EPOLLET)
            self._retry_soon()

    def remove(self, client: Waiting) -> None:
        """Stop refilling the client's ring. Its socket must still be open."""
        if self._waiting.pop(client.descriptor, None) is not None:
            self._poll.unregister(client.descriptor)
        if not self._waiting and self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def charge(self, uid: int, events: Iterable[bytes]) -> None:
        """Count newly queued events against a user's limit. If it is exceeded, call ``overflow`` on the user's largest queue."""
        queued = self._by_user.get(uid)
        if queued is None:
            queued = self._by_user[uid] = QueuedEvents()
        before = queued.size
        queued.add(events)
        self._total += queued.size - before
        self._peak = max(self._peak, self._total)
        if queued.size > self.user_limit:
            largest = max((client for client in self._waiting.values() if client.uid == uid), key=lambda c: c.queued_bytes)
            largest.overflow(
                f"{queued.size} bytes of events are queued for clients of user {uid}; the limit is {self.user_limit}"
            )

    def release(self, uid: int, events: Iterable[bytes]) -> None:
        """Stop counting events that were charged to a user."""
        queued = self._by_user[uid]
        before = queued.size
        queued.remove(events)
        self._total += queued.size - before
        if not queued.size:
            del self._by_user[uid]
        if self._peak >= TRIM_BYTES and self._total < self._peak // 4:
            self._peak = self._total
            if _malloc_trim is not None:
                self._loop.call_soon(_malloc_trim, 0)

    def fill(self, client: Waiting) -> float:
        """Return the fraction of its allowance that a client has queued. The user's other clients can reduce the allowance."""
        queued = self._by_user.get(client.uid)
        others = queued.size - client.queued_bytes if queued else 0
        return client.queued_bytes / max(1, min(self.limit, self.user_limit - others))

    def _taken(self) -> None:
        """Refill the rings of the clients that have read wake-up bytes."""
        for descriptor, _events in self._poll.poll(0):
            client = self._waiting.get(descriptor)
            if client is not None and not client.retry():
                self._retry_soon()

    def _retry_soon(self) -> None:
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
