"""The keys that a node accepts during a key change, and the heartbeats that arrived before their key was loaded."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from corosyncd.knet.crypto import Crypto

EARLY_LIMIT: Final = 1024
"""Maximum number of undecryptable heartbeats kept."""
LARGEST_HEARTBEAT: Final = 128
"""Bytes of a ping or pong with a salt, padding and the longest digest."""


class Keyring:
    """The accepted keys, numbered in the order they were added. None stands for no encryption."""

    def __init__(self, crypto: Crypto | None, is_clear_packet: Callable[[bytes], bool]) -> None:
        self.number = 0
        """The number of the key that seals outgoing packets."""
        self.current = crypto
        self.newest_seen = 0
        """The highest key number that has opened a packet."""
        self._keys: dict[int, Crypto | None] = {0: crypto}
        self._is_clear_packet = is_clear_packet
        self._early: deque[tuple[float, str, bytes]] = deque(maxlen=EARLY_LIMIT)

    def add(self, crypto: Crypto | None) -> int:
        """Accept another key, and return its number."""
        number = max(self._keys) + 1
        self._keys[number] = crypto
        return number

    def use(self, number: int) -> None:
        """Seal with this key."""
        self.number, self.current = number, self._keys[number]

    def drop_others(self) -> None:
        """Accept only the current key."""
        self._keys = {self.number: self.current}
        self.newest_seen = self.number

    def open(self, datagrams: list[bytes]) -> list[bytes | None]:
        """Return the packets, with None for each datagram that no key opens."""
        if len(self._keys) == 1:
            return [*datagrams] if self.current is None else self.current.open(datagrams)
        packets: list[bytes | None] = [None] * len(datagrams)
        # Try the current key first, and "no encryption" last, since that accepts any datagram.
        for number in sorted(self._keys, key=lambda number: (self._keys[number] is None, number != self.number, -number)):
            missing = [index for index, packet in enumerate(packets) if packet is None]
            if not missing:
                break
            sealed = [datagrams[index] for index in missing]
            crypto = self._keys[number]
            opened = crypto.open(sealed) if crypto else sealed
            for index, packet in zip(missing, opened, strict=True):
                packets[index] = packet
            if number > self.newest_seen and (any(opened) if crypto else any(self._is_clear_packet(each) for each in sealed)):
                self.newest_seen = number
        return packets

    def keep(self, datagrams: list[bytes], address: str, now: float) -> None:
        """Remember the unreadable datagrams that could be heartbeats under a key that is not loaded yet."""
        for datagram in datagrams:
            if len(datagram) <= LARGEST_HEARTBEAT:
                self._early.append((now, address, datagram))

    def take_early(self, since: float) -> list[tuple[float, str, bytes]]:
        """Remove all kept datagrams; return (time, address, packet) for those since ``since`` that the newest key decrypts."""
        recent = [each for each in self._early if each[0] >= since]
        self._early.clear()
        crypto = self._keys[max(self._keys)]
        if crypto is None:
            return recent
        opened = crypto.open([datagram for _, _, datagram in recent])
        return [(time, address, packet) for (time, address, _), packet in zip(recent, opened, strict=True) if packet is not None]
