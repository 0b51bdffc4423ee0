"""Events on their way to one client: ring first, overflow queue behind it, one wake-up byte each.

Source: docs/protocol/ipc.md §4.2 and §4.6.
"""

from __future__ import annotations

import asyncio
import socket
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final, Protocol

from coroipc.ringbuffer import Buffer, RingCorrupt
from coroipc.server.backlog import Backlog
from coroipc.server.client_ring import ClientRing

WARNING_STEPS: Final = (1 << 20, 4 << 20, 16 << 20, 64 << 20)
"""Overflow at which a slow client is reported, once each until its queue is empty again."""

READ_ONLY_OVERFLOW_LIMIT: Final = 1 << 20
"""Bytes of events that may wait for a read-only client."""

REFILL_PARTS: Final = 4
"""A refilled ring is announced in so many parts: the next refill comes while the client still reads."""

PAUSE_FROM: Final = 1 / 64
"""Share of its limit from which on a client that reads too slowly has to pause between its requests."""
PAUSE: Final = 0.01
LONGEST_PAUSE: Final = 1.0
"""Seconds: ``PAUSE`` at first, twice as long at a quarter of the limit, and the longest from half of it on."""
PORTION: Final = 65536
LARGEST_PORTION: Final = 1 << 20
"""Bytes of requests between two pauses: twice as many after each pause in which the client did not read."""
ACTIVE_SECONDS: Final = 5.0
"""A client that has read nothing for so long does not read, and one that has asked for nothing for so long does not send."""
_NO_SIGNAL: Final = int(socket.MSG_NOSIGNAL)


class Owner(Protocol):
    """The connection that an event queue belongs to."""

    uid: int
    read_only: bool

    def close(self, reason: str) -> None:
        """The client has lost its connection by its own doing."""

    def hang_up(self, reason: str = "") -> None:
        """The client is dead, or must be taken for it: hand over what it had sent, and close."""

    def slow(self, queued_bytes: int) -> None:
        """The overflow has reached a warning step."""

    def missed(self, reason: str) -> None:
        """The overflow was dropped."""

    def has_read(self) -> None:
        """The client has made room, and some of the overflow has moved up."""


@dataclass(slots=True, eq=False, repr=False)
class EventQueue:
    """The event side of one connection.

    ``dispatched`` counts events in the ring; so does ``sent``, which as in upstream begins anew where events begin or cease to
    wait.
    """

    _owner: Owner
    _ring: ClientRing
    _socket: socket.socket
    _loop: asyncio.AbstractEventLoop
    _backlog: Backlog
    descriptor: int = field(init=False)
    uid: int = field(init=False)
    _queue: deque[bytes] = field(default_factory=deque)
    _step: int = 0
    _unsent_wakeups: int = 0
    _portion: int = PORTION
    _taken: int = 0
    _read_at: float = -inf
    """When the client made room while events waited for it."""
    _asked_at: float = -inf
    """When it made a request while events waited for it."""
    _free_at_loss: int = -1
    """Free bytes of the ring when the overflow was dropped; -1: it never was."""
    queued_bytes: int = 0
    dispatched: int = 0
    sent: int = 0
    send_retries: int = 0

    def __post_init__(self) -> None:
        self.descriptor = self._socket.fileno()
        self.uid = self._owner.uid

    @property
    def queued(self) -> int:
        """Events in the overflow queue."""
        return len(self._queue)

    def put(self, events: Sequence[bytes]) -> None:
        """Hand events to the client, in order, however full its ring is."""
        if self._queue:
            self._enqueue(events)
            return
        written = self._write(events)
        if 0 <= written < len(events):
            self.sent = 0
            self._enqueue(events[written:])
        else:
            self.sent += len(events)

    def put_in_place(self, pieces: Sequence[Buffer]) -> None:
        """Hand one event to the client. Its pieces are joined only if it has to wait."""
        try:
            written = not self._queue and self._ring.write(pieces)
        except (RingCorrupt, ValueError) as error:
            self._owner.close(f"event ring: {error}")
            return
        if written:
            self.dispatched += 1
            self.sent += 1
            self._wake(1)
        else:
            self.put([b"".join(pieces)])

    def retry(self) -> bool:
        """Move overflow into the ring; whether any went."""
        self.send_retries += 1
        if self._free_at_loss >= 0:
            self._look_for_reader()
            return False
        queue = self._queue
        written = self._write(queue, REFILL_PARTS)
        if written <= 0:
            return False
        self._count(-sum(len(queue.popleft()) for _ in range(written)))
        self._read_at = self._loop.time()
        self._portion = PORTION
        self._taken = 0
        self.sent += written
        if not queue:
            self.sent = 0
            self._step = 0
            self._backlog.remove(self)
        self._owner.has_read()
        return True

    def asked(self) -> None:
        """The client makes a request while events wait for it."""
        self._asked_at = self._loop.time()
        self.retry()

    def pause(self, size: int) -> float:
        """Seconds until the next request is taken, unless the client reads before: it gets more events than it reads.

        ``size`` bytes of its requests have been taken now.
        """
        fill = self._backlog.fill(self)
        if fill < PAUSE_FROM or self._loop.time() - self._read_at > ACTIVE_SECONDS:
            return 0.0
        self._taken += size
        if self._taken < self._portion:
            return 0.0
        self._taken = 0
        self._portion = min(2 * self._portion, LARGEST_PORTION)
        return min(LONGEST_PAUSE, PAUSE / (1 - 2 * fill)) if fill < 0.5 else LONGEST_PAUSE

    def overflow(self, reason: str) -> None:
        """Too much waits: the client is disconnected, unless it is sending.

        What waits for such a one is dropped, and its connection ends when it reads. Ended now, a C program that sends more than
        1 MiB at once would go on and never know: libcpg's send_fragments overlooks the end of a connection.
        """
        if self._loop.time() - self._asked_at > ACTIVE_SECONDS:
            self._owner.close(reason)
            return
        self._count(-self.queued_bytes)
        # Never empty again: ``put`` must not write behind the gap.
        self._queue = deque((b"",))
        try:
            self._free_at_loss = self._ring.free_bytes()
        except RingCorrupt as error:
            self._owner.close(f"event ring: {error}")
            return
        self._owner.missed(reason)

    def stop(self) -> None:
        """Drop everything: the client cannot be reached any more."""
        self._queue.clear()
        if self.queued_bytes:
            self._count(-self.queued_bytes)
        self._backlog.remove(self)
        if self._unsent_wakeups:
            self._unsent_wakeups = 0
            self._loop.remove_writer(self.descriptor)

    def _count(self, size: int) -> None:
        self.queued_bytes += size
        self._backlog.count(self.uid, size)

    def _look_for_reader(self) -> None:
        try:
            if self._ring.free_bytes() != self._free_at_loss:
                self._owner.hang_up("it has missed events")
        except RingCorrupt as error:
            self._owner.close(f"event ring: {error}")

    def _write(self, events: Sequence[bytes] | deque[bytes], parts: int = 1) -> int:
        """Put what fits into the ring and wake the client; how many events, -1 if that ended the connection.

        The kernel tells of wake-ups that were taken when all that were sent together are: hence ``parts``.
        """
        try:
            written = self._ring.write_many(events)
        except (RingCorrupt, ValueError) as error:
            self._owner.close(f"event ring: {error}")
            return -1
        self.dispatched += written
        left, part = written, -(-written // parts)
        while left > 0:
            if not self._wake(min(part, left)):
                return -1
            left -= part
        return written

    def _enqueue(self, events: Sequence[bytes]) -> None:
        if self._free_at_loss >= 0:
            return
        largest = self._ring.largest
        size = 0
        for event in events:
            if not 0 < len(event) <= largest:
                self._owner.close(f"an event of {len(event)} bytes cannot be sent through a ring that takes 1 to {largest}")
                return
            size += len(event)
        self._queue.extend(events)
        self._backlog.add(self)
        self._count(size)
        queued = self.queued_bytes
        limit = READ_ONLY_OVERFLOW_LIMIT if self._owner.read_only else self._backlog.limit
        if queued > limit:
            self.overflow(f"{queued} bytes of events are queued for it; the limit is {limit}")
        elif self._step < len(WARNING_STEPS) and queued >= WARNING_STEPS[self._step]:
            while self._step < len(WARNING_STEPS) and queued >= WARNING_STEPS[self._step]:
                self._step += 1
            self._owner.slow(queued)

    def _wake(self, count: int) -> bool:
        """Send ``count`` wake-up bytes, now or as soon as the socket takes them; False when the client has gone."""
        if self._unsent_wakeups:
            self._unsent_wakeups += count
            return True
        try:
            unsent = count - self._socket.send(b"\0" * count, _NO_SIGNAL)
        except BlockingIOError:
            unsent = count
        except OSError:
            self._owner.hang_up()
            return False
        if unsent:
            self._unsent_wakeups = unsent
            self._loop.add_writer(self._socket.fileno(), self._writable)
        return True

    def _writable(self) -> None:
        try:
            self._unsent_wakeups -= self._socket.send(bytes(self._unsent_wakeups), socket.MSG_NOSIGNAL)
        except BlockingIOError:
            return
        except OSError:
            self._owner.hang_up()
            return
        if not self._unsent_wakeups:
            self._loop.remove_writer(self._socket.fileno())
