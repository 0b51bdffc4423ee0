"""Delivers events to one client through its ring, with one wake-up byte each, and queues them while the ring is full.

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
"""Queue sizes in bytes at which a slow client is reported. Each is reported once until the queue empties."""

READ_ONLY_OVERFLOW_LIMIT: Final = 1 << 20
"""Maximum bytes of events queued for a read-only client."""

REFILL_PARTS: Final = 4
"""The wake-up bytes of a refill are sent in this many parts, so that the next refill starts while the client is reading."""

PAUSE_FROM: Final = 1 / 64
"""The fraction of its queue limit above which a slow client's requests are throttled."""
PAUSE: Final = 0.01
LONGEST_PAUSE: Final = 1.0
"""The longest pause, in seconds, in reading a throttled client's requests.

The pause starts at ``PAUSE``, doubles when the queue is at a quarter of its limit, and reaches this value at half the limit.
"""
PORTION: Final = 65536
LARGEST_PORTION: Final = 1 << 20
"""Bounds on the bytes of requests read between pauses. The amount doubles after each pause in which the client read nothing."""
ACTIVE_SECONDS: Final = 5.0
"""Seconds without a read or a request after which a client no longer counts as reading or sending, respectively."""
_NO_SIGNAL: Final = int(socket.MSG_NOSIGNAL)


class Owner(Protocol):
    """The connection that an event queue belongs to."""

    uid: int
    read_only: bool

    def close(self, reason: str) -> None:
        """Close the connection immediately because the client has misbehaved."""

    def hang_up(self, reason: str = "") -> None:
        """Treat the client as dead: process its remaining requests, then close the connection."""

    def slow(self, queued_bytes: int) -> None:
        """Report that the overflow queue has reached a warning threshold."""

    def missed(self, reason: str) -> None:
        """Report that the overflow queue was dropped."""

    def has_read(self) -> None:
        """Report that the client has read events, and that queued events have moved into the ring."""


@dataclass(slots=True, eq=False, repr=False)
class EventQueue:
    """The outgoing events of one connection.

    ``dispatched`` counts the events written to the ring. ``sent`` counts the same events but, as in upstream, is reset whenever
    queueing starts or stops.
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
    """When the client last read from the ring while events were queued."""
    _asked_at: float = -inf
    """When the client last sent a request while events were queued."""
    _free_at_loss: int = -1
    """The ring's free bytes when the overflow queue was dropped, or -1 if it never was."""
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
        """Send events to the client in order, queueing those that do not fit in its ring."""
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
        """Send one event. Its pieces are joined only if it has to be queued."""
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
        """Move queued events into the ring, and return whether any moved."""
        self.send_retries += 1
        if self._free_at_loss >= 0:
            self._hang_up_if_reading()
            return False
        queue = self._queue
        written = self._write(queue, REFILL_PARTS)
        if written <= 0:
            return False
        self._release([queue.popleft() for _ in range(written)])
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
        """Record that the client has sent a request while events are queued."""
        self._asked_at = self._loop.time()
        self.retry()

    def pause(self, size: int) -> float:
        """Account for ``size`` bytes of requests, and return the seconds to pause before reading more.

        This throttles a client that receives events faster than it reads them. The pause ends early if the client reads.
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
        """Disconnect a client that has exceeded its limit, unless it is actively sending.

        In that case its queued events are dropped, and it is disconnected when it next reads. libcpg's send_fragments does not
        detect a closed connection, so a C client sending more than 1 MiB would never notice an immediate disconnection.
        """
        if self._loop.time() - self._asked_at > ACTIVE_SECONDS:
            self._owner.close(reason)
            return
        self._release(self._queue)
        # Keep the queue non-empty, so that ``put`` never writes the events that follow the dropped ones.
        self._queue = deque((b"",))
        try:
            self._free_at_loss = self._ring.free_bytes()
        except RingCorrupt as error:
            self._owner.close(f"event ring: {error}")
            return
        self._owner.missed(reason)

    def stop(self) -> None:
        """Discard all queued events and wake-ups, because the client is unreachable."""
        self._release(self._queue)
        self._queue.clear()
        self._backlog.remove(self)
        if self._unsent_wakeups:
            self._unsent_wakeups = 0
            self._loop.remove_writer(self.descriptor)

    def _release(self, events: Sequence[bytes]) -> None:
        if self.queued_bytes:  # After an overflow, the queue holds only a marker that was never charged.
            self.queued_bytes -= sum(len(event) for event in events)
            self._backlog.release(self.uid, events)

    def _hang_up_if_reading(self) -> None:
        try:
            if self._ring.free_bytes() != self._free_at_loss:
                self._owner.hang_up("it has missed events")
        except RingCorrupt as error:
            self._owner.close(f"event ring: {error}")

    def _write(self, events: Sequence[bytes] | deque[bytes], parts: int = 1) -> int:
        """Write the events that fit and wake the client. Return their number, or -1 if the connection was closed.

        The kernel signals free socket space only after a whole write has been read, so the wake-ups are sent in ``parts``.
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
                self._owner.close(f"expected an event of 1 to {largest} bytes, got {len(event)}")
                return
            size += len(event)
        self._queue.extend(events)
        self._backlog.add(self)
        self.queued_bytes += size
        self._backlog.charge(self.uid, events)
        queued = self.queued_bytes
        limit = READ_ONLY_OVERFLOW_LIMIT if self._owner.read_only else self._backlog.limit
        if queued > limit:
            self.overflow(f"{queued} bytes of events are queued for it; the limit is {limit}")
        elif self._step < len(WARNING_STEPS) and queued >= WARNING_STEPS[self._step]:
            while self._step < len(WARNING_STEPS) and queued >= WARNING_STEPS[self._step]:
                self._step += 1
            self._owner.slow(queued)

    def _wake(self, count: int) -> bool:
        """Send ``count`` wake-up bytes, deferring those that do not fit. Return False if the client has disconnected."""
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
