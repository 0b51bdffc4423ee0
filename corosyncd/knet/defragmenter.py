"""Defragmentation and deduplication of one peer's messages, across all links and in any fragment order.

Source: docs/protocol/knet.md §2.4 to §2.6.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final

from corosyncd.knet.packets import LARGEST_MESSAGE, NUMBER_AT, PAYLOAD_AT

WINDOW: Final = 4096
"""Size of the duplicate detection window, in messages."""
MOST_FRAGMENTS: Final = 254
MOST_PARTIAL: Final = 32
"""Maximum number of incomplete messages per peer; the oldest is evicted."""
PARTIAL_WINDOW: Final = 32
"""An incomplete message is dropped once the newest sequence number is more than this far ahead of its own.

Sequence numbers have 16 bits and are reused, so leftover fragments would otherwise complete a later message.
"""
PARTIAL_TICKS: Final = 5
"""An incomplete message is dropped after this many heartbeat ticks without a fragment.

``PARTIAL_WINDOW`` alone is not enough, because a receiver can miss a whole cycle of sequence numbers.
"""
FIRST_PINGS: Final = 64
"""How many pings with sequence 0 are remembered, so that their replay does not pass for a restart."""
_MASK: Final = 0xFFFF


class _Partial:
    __slots__ = ("fragments", "idle_ticks", "missing", "size")

    def __init__(self, count: int) -> None:
        self.fragments: list[bytes] = [b""] * count
        self.missing = count
        self.size = 0
        self.idle_ticks = 0

    def join(self) -> bytes | None:
        """Return the message, or None if the fragment sizes are inconsistent with a single message."""
        first, last = len(self.fragments[0]), len(self.fragments[-1])
        if last > first or self.size != first * (len(self.fragments) - 1) + last:
            return None
        return b"".join(self.fragments)


class Defragmenter:
    """The defragmentation buffers and duplicate filter for one peer."""

    __slots__ = (
        "_data_since_counter",
        "_first_pings",
        "_heartbeat_at",
        "_heartbeat_sequence",
        "_latest",
        "_partial",
        "_ping_sequence",
        "_seen",
        "_stale_ticks",
    )

    def __init__(self) -> None:
        self._ping_sequence = -1
        self._data_since_counter = False
        self._first_pings: deque[float] = deque(maxlen=FIRST_PINGS)
        self.forget()

    def forget(self) -> None:
        """Reset the sequence state, after the peer has restarted or been unreachable."""
        self._latest = self._heartbeat_sequence = 0
        self._heartbeat_at = 0.0
        self._stale_ticks = 0
        """Ticks since a packet last showed that the peer's counter has reached ``_latest``."""
        self._seen = bytearray(WINDOW)
        self._partial: dict[int, _Partial] = {}

    def add(self, sequence: int, count: int, packets: list[bytes]) -> bytes | None:
        """Add packets of one message; return the message if they complete it and it is not a duplicate, else None."""
        self._data_since_counter = True
        if not self._is_new(sequence):
            return None
        if count == 1:
            self._seen[sequence % WINDOW] = 1
            return packets[0][PAYLOAD_AT:]
        if not 1 < count <= MOST_FRAGMENTS:
            return None
        partial = self._partial.get(sequence)
        if partial is None or len(partial.fragments) != count:
            if len(self._partial) >= MOST_PARTIAL:
                del self._partial[next(iter(self._partial))]
            partial = self._partial[sequence] = _Partial(count)
        partial.idle_ticks = 0
        fragments = partial.fragments
        for packet in packets:
            number = packet[NUMBER_AT]
            if 1 <= number <= count and not fragments[number - 1]:
                fragments[number - 1] = payload = packet[PAYLOAD_AT:]
                partial.missing -= 1
                partial.size += len(payload)
        if partial.size > LARGEST_MESSAGE:
            del self._partial[sequence]
            return None
        if partial.missing:
            return None
        del self._partial[sequence]
        self._seen[sequence % WINDOW] = 1
        return partial.join()

    def tick(self) -> None:
        """Age the sequence state and the incomplete messages by one heartbeat tick."""
        self._stale_ticks += 1
        if not self._partial:
            return
        for sequence, partial in list(self._partial.items()):
            partial.idle_ticks += 1
            if partial.idle_ticks >= PARTIAL_TICKS:
                del self._partial[sequence]

    def ping(self, sequence: int, timed: bool, sent_at: float = 0.0, timeout_ticks: float = inf) -> None:
        """Track the sequence number in a ping. ``sent_at`` is on the peer's clock, and ``timeout_ticks`` is the ping timeout.

        A periodic (``timed``) ping can reveal a restart. An extra ping advances the duplicate detection window.
        """
        if timed:
            if not sequence:
                if sent_at in self._first_pings:
                    return
                self._first_pings.append(sent_at)
            # The few pings with sequence 0 can be lost. Then a later ping with an earlier number shows the restart.
            is_newest = sent_at > self._heartbeat_at
            went_back = self._heartbeat_sequence > 0 and 0 < (self._heartbeat_sequence - sequence) & _MASK < WINDOW
            # A reverted virtual machine's clock goes back too. Unlike a replay, it comes with no current packets.
            if not 0 < (self._latest - sequence) & _MASK < WINDOW:
                self._stale_ticks = 0
            if self._latest and (sequence == 0 or (is_newest and went_back) or self._stale_ticks > timeout_ticks):
                self.forget()
            if is_newest:
                self._heartbeat_at, self._heartbeat_sequence = sent_at, sequence
            return
        if sequence != self._ping_sequence:  # The same ping arrives on every link, so handle only the first copy.
            self._ping_sequence = sequence
            if not self._data_since_counter:
                self.forget()
            self._data_since_counter = False
        self._is_new(sequence)

    def _is_new(self, sequence: int) -> bool:
        ahead = (sequence - self._latest) & _MASK
        behind = (self._latest - sequence) & _MASK
        if not self._latest or (ahead >= WINDOW and behind >= WINDOW):
            self.forget()
            self._latest = sequence
        elif 0 < ahead < WINDOW:
            self._clear(self._latest + 1, ahead)
            self._latest, self._stale_ticks = sequence, 0
            if self._partial:
                self._drop_overtaken()
        return not self._seen[sequence % WINDOW]

    def _clear(self, first: int, count: int) -> None:
        """Mark ``count`` sequence numbers as not seen."""
        start = first % WINDOW
        if count == 1:
            self._seen[start] = 0
            return
        wrapped = max(0, start + count - WINDOW)
        self._seen[start : start + count - wrapped] = bytes(count - wrapped)
        self._seen[:wrapped] = bytes(wrapped)

    def _drop_overtaken(self) -> None:
        for sequence in list(self._partial):
            if (self._latest - sequence) & _MASK > PARTIAL_WINDOW:
                del self._partial[sequence]
