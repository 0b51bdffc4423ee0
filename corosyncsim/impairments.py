"""Devices that drop some of the datagrams on a path. One device may serve several paths, as a switch port does."""

from __future__ import annotations

from typing import Protocol

from corosyncsim.kernel import Kernel


class Dropper(Protocol):
    """Decides the fate of each datagram that passes."""

    def drops(self) -> bool:
        """Return whether the next datagram is lost."""


class LossyPort:
    """A switch port that loses ``share`` of the datagrams: at random, or in outages with a mean of ``burst`` seconds."""

    def __init__(self, kernel: Kernel, share: float, burst: float = 0.0) -> None:
        self._kernel, self._share, self._burst = kernel, share, burst
        self._down, self._until = False, kernel.now

    def drops(self) -> bool:
        """Return whether the next datagram is lost."""
        random, share = self._kernel.random, self._share
        if not self._burst or not 0 < share < 1:
            return random.random() < share
        while self._until <= self._kernel.now:
            self._down = not self._down
            self._until += random.expovariate(1.0) * self._burst * (1.0 if self._down else (1 - share) / share)
        return self._down


class RateLimiter:
    """A firewall's flood protection: a token bucket for ``rate`` datagrams per second, which holds one second's worth."""

    def __init__(self, kernel: Kernel, rate: int) -> None:
        self._kernel, self._rate = kernel, rate
        self._tokens, self._filled_at = float(rate), kernel.now

    def drops(self) -> bool:
        """Return whether the next datagram exceeds the limit."""
        now = self._kernel.now
        self._tokens, self._filled_at = min(self._rate, self._tokens + (now - self._filled_at) * self._rate), now
        if self._tokens < 1:
            return True
        self._tokens -= 1
        return False
