"""Path MTU discovery of one link: the size of the largest packet that arrives, found by probes that no router may cut.

Source: docs/protocol/knet.md §4. libknet probes one link at a time, and waits for minutes on an encrypted path that swallows
large packets. Here each link probes by itself, and a size that has arrived is used at once.
"""

from __future__ import annotations

import math
from typing import Final

from corosyncd.knet.packets import HEADER_SIZE, LARGEST_PACKET, SMALLEST_PATH, UDP_HEADER, Overhead

TRIES: Final = 3
"""Probes of one size without an answer before it counts as too large."""
PROBE_TIMEOUT: Final = 0.5
"""Seconds, at least, that a probe waits for its answer."""
VERIFY_TIMEOUT: Final = 0.1
"""Seconds, at least, for each probe of ``verify``."""
PRECISE: Final = 16
"""Bytes between the largest size that arrived and the smallest that did not: near enough."""


class PathMtu:
    """What is known of one path, and the search for more. Sizes are those of whole IP packets, in bytes."""

    def __init__(self, ip_header: int, overhead: Overhead, interval: float, fixed: int, now: float) -> None:
        """``ip_header`` is 20 or 40 bytes, ``interval`` the seconds between two searches; an MTU other than 0 is ``fixed``."""
        self._headers = ip_header + UDP_HEADER
        self._interval = interval
        self._fixed = fixed
        self._found = 0
        self.due: float
        self.restart(overhead, now)

    def configure(self, interval: float, fixed: int, now: float) -> None:
        """Apply a new discovery interval and fixed MTU."""
        if interval < self._interval and not fixed:
            self.due = min(self.due, now + interval)
        self._interval = interval
        if fixed != self._fixed:
            self._fixed = fixed
            self.restart(self._overhead, now)

    def restart(self, overhead: Overhead, now: float) -> None:
        """Forget what was found: until a probe has arrived the smallest MTU is in force."""
        self._overhead = overhead
        self._verify_timeout = 0.0
        self.usable = True
        """False while even probes of about the smallest MTU are lost."""
        self.mtu = self._arrived = SMALLEST_PATH + self._headers
        """``mtu`` is the size in force."""
        self._lost = LARGEST_PACKET + 1
        self._try(LARGEST_PACKET)
        self.due = now
        """When ``probe`` is to be called."""
        if self._fixed:
            self.mtu, self.due = self._fixed, math.inf

    @property
    def payload(self) -> int:
        """Bytes of a message in the largest fragment that fits the MTU in force."""
        return self._overhead.largest_payload(self.mtu - self._headers)

    def verify(self, round_trip: float, now: float) -> None:
        """Large frames are stalling: probe the size in force now, with a short timeout, instead of at the next search."""
        if not self._fixed and not self._verify_timeout and self._size >= LARGEST_PACKET - PRECISE and self._found == self.mtu:
            self._verify_timeout = VERIFY_TIMEOUT + 4 * round_trip
            self._lost = self.mtu + 1
            self._try(self.mtu)
            self.due = now

    def probe(self, now: float, timeout: float) -> tuple[int, int]:
        """The probe to send now: its size, and the length of the plain packet that becomes so large.

        It counts as lost without an answer for ``timeout`` seconds, or PROBE_TIMEOUT where that is longer.
        """
        if self._tries == TRIES:
            if self._verify_timeout:  # Perhaps only loss or a slow peer: the search must be able to find this size again.
                self.restart(self._overhead, now)
                return self.probe(now, timeout)
            self.usable = self._size > SMALLEST_PATH + self._headers + PRECISE or self.mtu > self._size
            self._too_large(self._size)
            self._try((self._arrived + self._lost) // 2)
        self._tries += 1
        self.due = now + (self._verify_timeout or max(timeout, PROBE_TIMEOUT))
        return self._size, self._overhead.largest_payload(self._size - self._headers) + HEADER_SIZE

    def answered(self, size: int, now: float) -> bool:
        """A probe of that size has arrived. True when this ends a search with another result than the one before."""
        if size != self._size or self._fixed:
            return False  # An answer that came late: the search has gone on.
        self.usable = True
        self._verify_timeout = 0.0
        self.mtu = self._arrived = size
        if self._lost - size <= PRECISE:
            # Found. The next search begins at the top again: an interface may have grown, or the path become narrower.
            self._lost = LARGEST_PACKET + 1
            self._try(LARGEST_PACKET)
            self.due = now + self._interval
            changed, self._found = size != self._found, size
            return changed
        self._try((size + self._lost) // 2)
        self.due = now
        return False

    def refused(self, largest: int, now: float) -> None:
        """This host or a router takes packets of at most ``largest`` bytes (0: unknown, but the last one was too large)."""
        if self._fixed:
            # A knet_mtu above the interface's MTU would stall the ring at the first large message.
            self.mtu = min(self.mtu, max(largest, SMALLEST_PATH + self._headers))
            return
        self._too_large(largest + 1 if largest else self._size)
        self._try(largest or (self._arrived + self._lost) // 2)
        self.due = now

    def _too_large(self, size: int) -> None:
        smallest = SMALLEST_PATH + self._headers
        self._lost = max(size, smallest + 1)
        if self._arrived >= self._lost:  # It did arrive once: the path has become narrower.
            self.mtu = self._arrived = smallest

    def _try(self, size: int) -> None:
        """Probe that size next, or the one below it that the cipher's blocks can make."""
        plain = self._overhead.largest_payload(max(size, self._arrived) - self._headers) + HEADER_SIZE
        self._size = self._overhead.datagram(plain) + self._headers
        self._tries = 0
