"""A caller of a service, for programs that wait; ``async_caller`` has the one for asyncio.

A *call* is a request and its one response, matched by order; *send* is a request that has none; events come by themselves.

Source: docs/protocol/ipc.md §4.3 to §4.5 and §4.10, docs/protocol/client-api.md §1.3.
"""

from __future__ import annotations

import select
import threading
import time
from importlib import import_module
from typing import Self, Unpack

from coroipc.channel import HARD_STOP, SOFT_STOP, Channel
from coroipc.errors import BadHandle, CorosyncError, LibraryError, TimedOut, check
from coroipc.handshake import LARGE_MESSAGES, Daemon
from coroipc.messages import status_of

LIVENESS_INTERVAL = 0.5
"""Seconds between two looks whether the daemon lives, while a response is waited for (C libraries: 2)."""

EVENT_BATCH = 64


def deadline_after(timeout: float | None) -> float | None:
    """The time at which so many seconds have passed; None: never."""
    return None if timeout is None else time.monotonic() + timeout


def remaining(deadline: float | None) -> float | None:
    """Seconds until a deadline, 0 once it has passed; None where there is none."""
    return None if deadline is None else max(deadline - time.monotonic(), 0.0)


class BlockingCaller:
    """One connection to a service, for programs that wait.

    Several threads may call: a lock makes one request and its response whole. Events are for one thread. An exception that a
    signal's handler raises in the middle of an exchange with the daemon, and not in a sleep, ends the connection: nobody could
    say what was taken and what was not.
    """

    def __init__(
        self,
        service: str,
        *,
        max_message_size: int = LARGE_MESSAGES,
        timeout: float | None = None,
        **daemon: Unpack[Daemon],
    ) -> None:
        """Connect, waiting up to ``timeout`` seconds (None: as C libraries, without limit).

        Raises LibraryError without a daemon, SecurityError where another user listens in its place (``handshake.server_user``),
        TryAgain before its first synchronisation, AccessDenied, NotSupported, NoSpace, TooBig, TimedOut.
        """
        self.service = service
        self._lock = threading.Lock()
        # Reentrant: the handler of a signal may close in the middle of ``next_events``.
        self._event_lock = threading.RLock()
        self._taking = False
        self._owed_responses = 0
        self._channel: Channel | None = Channel.connect(service, max_message_size, timeout, **daemon)

    def fileno(self) -> int:
        """The descriptor that is readable while events wait. Raises BadHandle."""
        return self._open_channel().fileno()

    def call(self, request: bytes, timeout: float | None = None) -> bytes:
        """Send a request and return its response, header included.

        Raises the error that the response's status stands for, TryAgain (flow control, full ring), TimedOut, LibraryError,
        TooBig, BadHandle. After TimedOut the connection goes on: the late response is discarded.
        """
        response = self.call_raw(request, timeout)
        check(status_of(response), self.service)
        return response

    def call_raw(self, request: bytes, timeout: float | None = None, *, flow_limit: int = HARD_STOP) -> bytes:
        """As ``call``, whatever the response's status."""
        deadline = deadline_after(timeout)
        with self._lock:
            channel = self._open_channel()
            while self._owed_responses:
                self._next_response(channel, deadline)
            self._put(channel, request, flow_limit, 1)
            self._wake(channel)
            return self._next_response(channel, deadline)

    def send(self, request: bytes, flow_limit: int = SOFT_STOP) -> None:
        """Send a request that has no response. Raises TryAgain, LibraryError, TooBig, BadHandle."""
        with self._lock:
            channel = self._open_channel()
            self._put(channel, request, flow_limit, 0)
            self._wake(channel)

    def next_event(self, timeout: float | None = None) -> bytes | None:
        """The next event, header included; None where none came within ``timeout`` seconds (None: wait for ever).

        Raises LibraryError when the daemon has gone and its last event is taken, BadHandle (also: closed meanwhile).
        """
        events = self.next_events(timeout, 1)
        return events[0] if events else None

    def next_events(self, timeout: float | None = None, maximum: int = EVENT_BATCH) -> list[bytes]:
        """The events that wait, at most ``maximum``, and at least one unless none came within ``timeout`` seconds."""
        deadline = deadline_after(timeout)
        with self._event_lock:
            while True:
                channel = self._open_channel()
                events = self._take_events(channel, maximum)
                if events or not channel.wait_for(select.POLLIN, remaining(deadline)):
                    return events

    def close(self) -> None:
        """End the connection, and another thread's wait for events; waits for another thread's call to end. Repeatable."""
        with self._lock:
            channel, self._channel = self._channel, None
        if channel is None:
            return
        channel.hang_up()
        with self._event_lock:
            if not self._taking:  # Else we are a signal's handler in the middle of ``_take_events``, which closes it.
                channel.close()

    def __enter__(self) -> Self:
        """The caller itself; ``close`` follows at the end of the block."""
        return self

    def __exit__(self, *unused: object) -> None:
        """Close."""
        self.close()

    def _open_channel(self) -> Channel:
        if self._channel is None:
            raise BadHandle(self.service)
        return self._channel

    def _put(self, channel: Channel, request: bytes, flow_limit: int, responses: int) -> None:
        try:
            channel.put(request, flow_limit)
            self._owed_responses += responses
        except CorosyncError:
            raise
        except BaseException:
            channel.lost = True
            raise

    def _take_events(self, channel: Channel, maximum: int) -> list[bytes]:
        self._taking = True
        try:
            return channel.take_events(maximum)
        except LibraryError:
            self._open_channel()  # A caller that closes it hangs up first: that is no lost connection.
            raise
        except BaseException:
            channel.lost = True
            raise
        finally:
            self._taking = False
            if self._channel is None:
                channel.close()

    def _wake(self, channel: Channel) -> None:
        """Send the wake-up byte whatever it takes: a C daemon that misses one stands still."""
        while not channel.wake():
            channel.wait_for(select.POLLOUT, None)

    def _next_response(self, channel: Channel, deadline: float | None) -> bytes:
        while True:
            left = remaining(deadline)
            try:
                response = channel.take_response(LIVENESS_INTERVAL if left is None else min(left, LIVENESS_INTERVAL))
                if response is not None:
                    self._owed_responses -= 1
                    return response
            except CorosyncError:
                raise
            except BaseException:
                channel.lost = channel.lost or not channel.was_asleep()
                raise
            channel.check_alive()
            if left == 0.0:
                raise TimedOut(self.service)


def __getattr__(name: str) -> object:
    """Provide ``AsyncCaller`` at its former path, without making blocking clients import asyncio."""
    if name != "AsyncCaller":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module("coroipc.async_caller").AsyncCaller
