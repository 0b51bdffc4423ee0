"""Event-driven health checking: a thread sends heartbeats for as long as a callback reports that the process is healthy.

Source: sam_hc_callback_register(3), docs/protocol/client-api.md §7.2.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final

from coroipc.errors import BadHandle, LibraryError

HealthCheck = Callable[[], bool]
"""Returns True while the process is healthy (0 in C). Returning False or raising stops the heartbeats permanently."""

HEARTBEATS_PER_INTERVAL: Final = 4
"""Heartbeats sent per interval. The callback runs once per interval."""


class HeartbeatThread:
    """A thread that sends heartbeats and periodically runs the health check."""

    def __init__(self, interval: float, send: Callable[[], object], check: HealthCheck) -> None:
        """Start the thread, paused.

        ``interval`` is the longest permitted silence in seconds, and ``send`` sends one heartbeat.
        """
        self._pause_seconds = interval / HEARTBEATS_PER_INTERVAL
        self._send = send
        self._check = check
        self._sending = threading.Event()
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name="libsam-heartbeats", daemon=True)
        self._thread.start()

    def resume(self) -> None:
        """Start or resume health checking."""
        self._sending.set()

    def pause(self) -> None:
        """Suspend health checking."""
        self._sending.clear()

    def end(self) -> None:
        """Stop permanently. This does not join the thread, because the callback itself may be the caller."""
        self._ended.set()
        self._sending.set()

    def _run(self) -> None:
        sent = 0
        while self._sending.wait() and not self._ended.wait(self._pause_seconds):
            try:
                self._send()
            except BadHandle:
                continue  # Health checking was stopped in the meantime.
            except LibraryError:
                return  # The supervisor has exited.
            sent += 1
            if sent % HEARTBEATS_PER_INTERVAL == 0 and not self._check():
                return
