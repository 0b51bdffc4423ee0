"""Adaptation to packet loss: when a token counts as late, and how large new frames may be. See docs/howto/networks.md.

Nothing here changes a frame's format or a failure timeout. Every node, upstream included, drops duplicate tokens.
"""

from __future__ import annotations

from math import inf
from typing import Final

SHORTEST_TIMEOUT: Final = 0.004
"""Seconds added to twice the mean rotation time: scheduling jitter should not look like loss."""
SMOOTHING: Final = 0.125
SMALLEST_FRAME: Final = 1300
"""Bytes of payload that fit into one encrypted packet on Ethernet."""
CLEAN_VISITS: Final = 100
"""Token visits without a retransmit request after which the frame size doubles."""
PERSISTENT_ATTEMPTS: Final = 3
"""Retransmits of one frame by this node that suggest more than chance."""
REPORT_INTERVAL: Final = 0.1
"""Seconds between two reports of the same kind to the transport."""


class RotationTimer:
    """Estimates the token's rotation time, and derives a retransmit timeout with exponential backoff."""

    __slots__ = ("_mean", "_sent_at", "cancelling", "retries")

    def __init__(self) -> None:
        self.retries = 0
        self.cancelling = False
        """Whether this node has sent a hold cancel and still waits for the token."""
        self._mean = -1.0
        self._sent_at = -1.0

    def sent(self, now: float) -> None:
        """The token has left, and nobody is expected to hold it."""
        self._sent_at = now

    def returned(self, now: float) -> None:
        """The token is back. The sample is capped, since it may include a retransmit or a paused node."""
        self.retries = 0
        self.cancelling = False
        if self._sent_at >= 0:
            sample = min(now - self._sent_at, 2 * self.timeout())
            self._mean = sample if self._mean < 0 else self._mean + SMOOTHING * (sample - self._mean)
            self._sent_at = -1.0

    def timeout(self) -> float:
        """Seconds to wait for the token; infinite before the first sample."""
        return inf if self._mean < 0 else (2 * self._mean + SHORTEST_TIMEOUT) * (1 << self.retries)


class FrameLoss:
    """Halves the frame size while frames are being lost: one lost packet costs a whole frame, which may span 47."""

    __slots__ = ("_attempts", "_clean_visits", "_largest", "_reported_at", "_retransmitted", "frame_size")

    def __init__(self, net_mtu: int) -> None:
        self.frame_size = self._largest = net_mtu
        self._clean_visits = 0
        self._retransmitted = b""
        self._attempts = 0
        self._reported_at = [-inf, -inf]

    @property
    def adapting(self) -> bool:
        """Whether ``visit`` must be called even for a token without requests."""
        return self.frame_size < self._largest or self._attempts > 0

    @property
    def persistent(self) -> bool:
        """Whether retransmits keep being lost as well."""
        return self._attempts >= PERSISTENT_ATTEMPTS

    def visit(self, requested: bool, retransmitted: bytes) -> None:
        """A token visit: whether any frame is requested, and the first one that this node has retransmitted, if any."""
        if retransmitted and retransmitted is not self._retransmitted:
            self._attempts = 0
        self._attempts = self._attempts + 1 if retransmitted else 0
        self._retransmitted = retransmitted
        if requested:
            self._clean_visits = 0
            if self._largest >= 2 * SMALLEST_FRAME:
                self.frame_size = max(self.frame_size // 2, SMALLEST_FRAME)
            return
        self._clean_visits += 1
        if self._clean_visits >= CLEAN_VISITS:
            self._clean_visits = 0
            self.frame_size = min(self.frame_size * 2, self._largest)

    def should_report(self, now: float) -> bool:
        """Whether to tell the transport of a loss now."""
        kind = int(self.persistent)
        if now - self._reported_at[kind] < REPORT_INTERVAL:
            return False
        self._reported_at[kind] = now
        return True
