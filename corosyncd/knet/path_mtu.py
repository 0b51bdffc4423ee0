"""Path MTU discovery for one link, by binary search with unfragmentable probes.

libknet probes one link at a time, and waits for minutes on an encrypted path that silently drops large packets. Here links are
probed independently, and each confirmed size is used immediately. Source: docs/protocol/knet.md §4.
"""

from __future__ import annotations

import math
from typing import Final

from corosyncd.backoff import backoff
from corosyncd.knet.packets import HEADER_SIZE, LARGEST_PACKET, SMALLEST_PATH, UDP_HEADER, Overhead

TRIES: Final = 3
"""Unanswered probes after which a size counts as too large."""
PROBE_TIMEOUT: Final = 0.5
"""Minimum seconds to wait for a probe's reply."""
VERIFY_TIMEOUT: Final = 0.1
"""Minimum seconds to wait for the reply to a probe started by ``verify``."""
PRECISION_BYTES: Final = 16
"""The search ends when its upper and lower bounds are within this many bytes."""


class PathMtu:
    """The MTU of one path and the state of its discovery. Sizes are those of whole IP packets, in bytes."""

    def __init__(self, ip_header: int, overhead: Overhead, interval: float, fixed: int, now: float) -> None:
        """``ip_header`` is 20 or 40 bytes and ``interval`` the seconds between searches. A non-zero ``fixed`` sets the MTU."""
        self._headers = ip_header + UDP_HEADER
        self._interval = interval
        self._fixed = fixed
        self._found = 0
        self._probed_at = self._verified_at = now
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
        """Restart discovery, using the minimum MTU until a probe succeeds."""
        self._overhead = overhead
        self._verify_timeout = 0.0
        self.usable = True
        """Whether the path carries packets at all. False while even probes close to the smallest MTU are lost."""
        self.mtu = self._largest_confirmed = SMALLEST_PATH + self._headers
        """The effective MTU, and the largest confirmed size."""
        self._smallest_lost = LARGEST_PACKET + 1
        self._try(LARGEST_PACKET)
        self.due = now
        """When ``probe`` is next due."""
        if self._fixed:
            self.mtu, self.due = self._fixed, math.inf

    @property
    def payload(self) -> int:
        """The largest fragment payload, in bytes, that fits the effective MTU."""
        return self._overhead.largest_payload(self.mtu - self._headers)

    def verify(self, round_trip: float, now: float) -> None:
        """Probe the effective MTU now, with a short timeout, because large frames are being lost.

        This interrupts a search. The search resumes afterwards only if it has already changed the MTU.
        """
        if not self._fixed and not self._verify_timeout and self.mtu > SMALLEST_PATH + self._headers:
            self._verify_timeout, self._verified_at = VERIFY_TIMEOUT + 4 * round_trip, now
            if self._found == self.mtu:
                self._smallest_lost = self.mtu + 1
            self._try(self.mtu)
            self.due = now

    @property
    def verifying(self) -> bool:
        """Whether the current probes were started by ``verify``."""
        return self._verify_timeout > 0

    def excuse(self, pong_at: float) -> None:
        """Discount an unanswered probe of ``verify`` if no ping was answered since either, because its size was not the cause."""
        if self.verifying and self._tries and pong_at < self._probed_at:
            self._tries -= 1

    def probe(self, now: float, timeout: float, extra_tries: int = 0) -> tuple[int, int]:
        """Return the next probe's IP packet size and its plaintext length.

        The probe counts as lost after ``timeout`` seconds or PROBE_TIMEOUT, whichever is longer.
        """
        if self._tries >= TRIES + extra_tries:
            # The cause may be ordinary loss or a slow peer, so restart the search instead of ruling out this size.
            if self._verify_timeout:
                self.restart(self._overhead, now)
                return self.probe(now, timeout)
            self.usable = self._size > SMALLEST_PATH + self._headers + PRECISION_BYTES or self.mtu > self._size
            self._too_large(self._size)
            self._try((self._largest_confirmed + self._smallest_lost) // 2)
        self._tries += 1
        self._probed_at = now
        timeout = max(timeout, PROBE_TIMEOUT)
        self.due = now + (backoff(self._verify_timeout, now - self._verified_at, timeout) if self.verifying else timeout)
        return self._size, self._overhead.largest_payload(self._size - self._headers) + HEADER_SIZE

    def answered(self, size: int, now: float) -> bool:
        """Record a probe reply; return True if it completes a search with a changed result."""
        if size != self._size or self._fixed:
            return False  # A late reply to an earlier probe.
        self.usable = True
        self._verify_timeout = 0.0
        self.mtu = self._largest_confirmed = size
        if self._smallest_lost - size <= PRECISION_BYTES:
            # Done. The MTU may change in either direction, so the next search has no upper bound. It starts just above this
            # size, because encrypting 64 KiB for each link only to have it refused is a large part of an idle node's work.
            self._smallest_lost = LARGEST_PACKET + 1
            self._try(min(size + PRECISION_BYTES, LARGEST_PACKET))
            self.due = now + self._interval
            changed, self._found = size != self._found, size
            return changed
        self._try((size + self._smallest_lost) // 2)
        self.due = now
        return False

    def refused(self, largest: int, now: float) -> None:
        """Record that this host or a router rejected a packet. ``largest`` is the reported MTU, or 0 if unknown."""
        if self._fixed:
            # A knet_mtu above the interface's MTU would stall the ring at the first large message.
            self.mtu = min(self.mtu, max(largest, SMALLEST_PATH + self._headers))
            return
        self._too_large(largest + 1 if largest else self._size)
        self._try(largest or (self._largest_confirmed + self._smallest_lost) // 2)
        self.due = now

    def _too_large(self, size: int) -> None:
        smallest = SMALLEST_PATH + self._headers
        self._smallest_lost = max(size, smallest + 1)
        if self._largest_confirmed >= self._smallest_lost:  # This size used to work, so the path MTU has shrunk.
            self.mtu = self._largest_confirmed = smallest

    def _try(self, size: int) -> None:
        """Select the next probe size, rounded down to the cipher's block size."""
        plain = self._overhead.largest_payload(max(size, self._largest_confirmed) - self._headers) + HEADER_SIZE
        self._size = self._overhead.datagram(plain) + self._headers
        self._tries = 0
