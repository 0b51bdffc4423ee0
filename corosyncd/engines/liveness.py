"""Tracks whether the executive is running, on behalf of an engine.

A hung Corosync daemon stops replying, and its clients rely on that: sbd stops feeding the watchdog, and corosync-qdevice stops
its heartbeat so that the other partition gets the vote. An engine therefore replies only if it has recently heard from the
executive.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from corosyncd.link.messages import Ping

VALIDITY: Final = 0.25
"""Seconds for which any frame from the executive counts as a sign of life."""


class ExecutiveLiveness:
    """Pings the executive only on demand, so that an idle engine never wakes up to ping and a busy engine never needs to."""

    def __init__(self, send: Callable[[Ping], None], resume: Callable[[], None]) -> None:
        """``resume`` is called when clients that had to wait can be served."""
        self._send = send
        self._resume = resume
        self._heard_at = -inf
        self._pinged = False
        self._clients_wait = False

    def heard(self, now: float) -> None:
        """Record a frame from the executive."""
        self._heard_at = now
        self._pinged = False
        if self._clients_wait:
            self._clients_wait = False
            self._resume()

    def check(self, now: float) -> bool:
        """Return whether a client may get a reply now. Ping before the validity expires, so that steady requests never wait."""
        age = now - self._heard_at
        if age >= VALIDITY / 2 and not self._pinged:
            self._pinged = True
            self._send(Ping())
        if age >= VALIDITY:
            self._clients_wait = True
        return age < VALIDITY
