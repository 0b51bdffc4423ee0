"""Detects a stalled ring by sending a message through it.

No counter of either daemon shows a stall: the token keeps circulating and the membership stays the same.
"""

from __future__ import annotations

import os
import time
from contextlib import closing, suppress
from typing import Final, NamedTuple

from coroipc.caller import BlockingCaller
from coroipc.errors import AccessDenied, CorosyncError, Exist, TimedOut, TryAgain
from coroipc.layouts import decode, encode
from corosyncctl.tool import polling
from libcpg import ConfigurationChange, Cpg, Deliver
from libcpg.messages import PingRequest, PingResponse

STALL_SECONDS: Final = 3.0
"""A ring that has not delivered a message within this time is stalled."""
GROUP_PREFIX: Final = b"corosyncctl-probe-"
_RETRY_SECONDS: Final = 0.05
_POLL_SECONDS: Final = 0.01
_CALL_SECONDS: Final = 0.5
"""The time limit for one cpg call.

Corosync does not reply to cpg requests while a ring fails to form, and that must not be mistaken for a hung daemon.
"""


class Probe:
    """A client that sends test messages to a private group, one at a time. Its join serves as the first test message.

    A read-only client may not join, and polls for the daemon's own test messages instead.
    """

    def __init__(self) -> None:
        """Connect. Raises CorosyncError, as do all methods."""
        self._cpg = Cpg()
        self._cpg.timeout = _CALL_SECONDS
        self._joined = self._sent = False
        self._started: float | None = None
        self._read_only: BlockingCaller | None = None
        self._pings_before: int | None = None

    def start(self) -> None:
        """Begin a measurement, unless one is under way."""
        if self._started is None:
            self._started, self._sent, self._pings_before = time.monotonic(), False, None

    def waiting(self, timeout: float = 0.0) -> float:
        """Wait up to ``timeout`` seconds for the delivery. Return the seconds that the message has been in flight, or 0."""
        deadline = time.monotonic() + timeout
        if self._read_only is None:
            try:
                return self._wait_for_message(deadline)
            except AccessDenied:
                self._cpg.close()
                self._read_only = BlockingCaller("cpg", timeout=_CALL_SECONDS)
        return self._wait_for_ping(self._read_only, deadline)

    def _wait_for_ping(self, caller: BlockingCaller, deadline: float) -> float:
        if (started := self._started) is None:
            return 0.0
        for _ in polling(deadline - time.monotonic(), _POLL_SECONDS):
            with suppress(TryAgain, TimedOut):
                delivered = decode(PingResponse, caller.call(encode(PingRequest()), _CALL_SECONDS)).delivered
                if self._pings_before is None:
                    self._pings_before = delivered
                elif delivered != self._pings_before:
                    self._started = None
                    return 0.0
        return time.monotonic() - started

    def _wait_for_message(self, deadline: float) -> float:
        while self._started is not None:
            self._send()
            event = self._cpg.next_event(max(0.0, min(_RETRY_SECONDS, deadline - time.monotonic())))
            if isinstance(event, Deliver) or (isinstance(event, ConfigurationChange) and event.joined and not self._joined):
                self._joined, self._started = True, None
            elif event is None and time.monotonic() >= deadline:
                return time.monotonic() - self._started
        return 0.0

    def _send(self) -> None:
        if not self._sent:
            # The ring is being re-formed, or its queue is full. This counts as time spent waiting for delivery.
            with suppress(TryAgain, TimedOut):
                if self._joined:
                    self._cpg.mcast(b"?")
                else:
                    with suppress(Exist):  # An earlier attempt took effect after it had timed out.
                        self._cpg.join(GROUP_PREFIX + f"{self._cpg.local_nodeid()}-{os.getpid()}".encode())
                self._sent = True

    def close(self) -> None:
        """Disconnect."""
        self._cpg.close()
        if self._read_only is not None:
            self._read_only.close()


class Result(NamedTuple):
    """The outcome of sending a test message, as fields of a snapshot."""

    stalled: bool | None = None
    cpg_refused: bool = False


def send_test_message() -> Result:
    """Connect, and send one message."""
    try:
        probe = Probe()
    except TryAgain:  # The engine is starting.
        return Result()
    except CorosyncError:
        return Result(cpg_refused=True)
    with suppress(CorosyncError), closing(probe):
        probe.start()
        return Result(stalled=probe.waiting(STALL_SECONDS) > 0)
    return Result()  # The cpg engine died during the test.
