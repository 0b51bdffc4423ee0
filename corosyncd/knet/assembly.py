"""Messages from one host: each is handed up once, whatever its fragments' order and however many links brought it.

Source: docs/protocol/knet.md §2.4 to §2.6.
"""

from __future__ import annotations

from typing import Final

from corosyncd.knet.packets import LARGEST_MESSAGE, NUMBER_AT, PAYLOAD_AT

WINDOW: Final = 4096
"""Messages behind the newest that are told apart from duplicates."""
MOST_FRAGMENTS: Final = 254
MOST_PARTIAL: Final = 32
"""Messages of one host that may be incomplete at a time; the oldest gives way."""
_HALF: Final = 1 << 15
_MASK: Final = 0xFFFF


class _Partial:
    __slots__ = ("fragments", "missing", "size")

    def __init__(self, count: int) -> None:
        self.fragments: list[bytes | None] = [None] * count
        self.missing = count
        self.size = 0


class Assembly:
    """The receiving side of one host's messages."""

    __slots__ = ("_data_since_counter", "_latest", "_partial", "_ping_sequence", "_seen")

    def __init__(self) -> None:
        """Nothing is known of the host's counter."""
        self._ping_sequence = -1
        self._data_since_counter = False
        self.forget()

    def forget(self) -> None:
        """The host has restarted, or was out of reach: its counter may be anywhere."""
        self._latest = 0
        self._seen = bytearray(WINDOW)
        self._partial: dict[int, _Partial] = {}

    def add(self, sequence: int, count: int, packets: list[bytes]) -> bytes | None:
        """Take packets of one message. Returns it if they complete it, None for a duplicate and where others are missing."""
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
        fragments = partial.fragments
        for packet in packets:
            number = packet[NUMBER_AT]
            if 1 <= number <= count and fragments[number - 1] is None:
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
        return b"".join(fragments)  # type: ignore[arg-type]

    def ping(self, sequence: int, timed: bool) -> None:
        """A ping tells the host's counter: a periodic one that it has restarted, an extra one that it has moved on."""
        if timed:
            if sequence == 0 and self._ping_sequence > 0:
                self.forget()
            self._ping_sequence = sequence
            return
        if not self._data_since_counter and sequence != self._latest:
            self.forget()
            self._latest = sequence
        self._data_since_counter = False
        self._is_new(sequence)

    def _is_new(self, sequence: int) -> bool:
        ahead = (sequence - self._latest) & _MASK
        if not self._latest or WINDOW <= ahead < _MASK - WINDOW:
            self.forget()
            self._latest = sequence
        elif 0 < ahead < _HALF:
            for passed in range(self._latest + 1, self._latest + ahead + 1):
                self._seen[passed % WINDOW] = 0
            self._latest = sequence
        return not self._seen[sequence % WINDOW]
