"""An asyncio IPC client for one service. It uses the same ``Channel`` as the blocking client.

Source: docs/protocol/ipc.md §4.3 to §4.5 and §4.10, docs/protocol/client-api.md §1.3.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Self

from coroipc.channel import EVENT_BATCH, HARD_STOP, LIVENESS_INTERVAL, SEND_BATCH, SOFT_STOP, Channel
from coroipc.client_transport import ClientChannel, ClientTransport
from coroipc.errors import BadHandle, LibraryError, TimedOut, check
from coroipc.handshake import BACKLOG_PAUSE, LARGE_MESSAGES, Daemon, locate, shake_hands
from coroipc.messages import status_of
from coroipc.system import current_system
from coroipc.worker import Worker

_SPINS = 3
"""Event loop iterations for which a call polls for its response before handing the wait to a thread."""
_TIME_SLICE = 0.001
"""Seconds for which pending events are returned without yielding to the event loop."""


class _ThreadTransport:
    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        # A dedicated thread: in the loop's default executor, a few slow calls would block all other work.
        self._thread = Worker(f"coroipc-{channel.service}")

    def take_response(self) -> asyncio.Future[bytes | None]:
        return asyncio.get_running_loop().run_in_executor(self._thread, self.channel.take_response, LIVENESS_INTERVAL)

    def close(self) -> asyncio.Future[None]:
        closed = asyncio.get_running_loop().run_in_executor(self._thread, self.channel.close)
        self._thread.shutdown(wait=False)
        return closed


class AsyncCaller:
    """An asyncio connection to one service. Use it with ``async with``, or call ``connect`` and ``aclose``.

    Concurrent calls are serialised. If a call is cancelled, the next one discards its response. Use the connection only in the
    event loop that ran ``connect``.
    """

    def __init__(
        self,
        service: str,
        *,
        max_message_size: int = LARGE_MESSAGES,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
    ) -> None:
        """The parameters are those of ``BlockingCaller``. The constructor does not connect."""
        self.service = service
        self._max_message_size = max_message_size
        self._daemon = Daemon(instance=instance, socket_directory=socket_directory, server_user=server_user)
        self._channel: ClientChannel | None = None
        self._call_lock = asyncio.Lock()
        self._event_lock = asyncio.Lock()
        self._owed_responses = 0
        self._waiting: asyncio.Future[bytes | None] | None = None
        self._yield_at = 0.0
        self._event_waiter: asyncio.Future[None] | None = None
        self._closing = False
        self._transport: ClientTransport
        self._monotonic = time.monotonic

    async def connect(self, timeout: float | None = None) -> None:
        """Connect within ``timeout`` seconds. Raises the same errors as ``BlockingCaller``, and BadHandle if called twice."""
        if self._closing or self._channel is not None:
            raise BadHandle(f"{self.service}: already connected or closed")
        system = current_system.get()
        try:
            async with asyncio.timeout(timeout):
                transport = await (system.connect or self._shake_hands)(self.service, self._max_message_size)
        except TimeoutError as error:
            raise TimedOut("connecting to the daemon") from error
        if self._closing or self._channel is not None:
            transport.channel.close()
            raise BadHandle(f"{self.service}: connected or closed by another task")
        self._transport, self._channel, self._monotonic = transport, transport.channel, system.monotonic

    def fileno(self) -> int:
        """Return the connection's descriptor. Raises BadHandle."""
        if self._channel is None:
            raise BadHandle(self.service)
        return self._channel.fileno()

    def check_open(self) -> None:
        """Raise BadHandle unless connected, and InheritedConnection in a forked child."""
        self._open_channel()

    async def call(self, request: bytes, timeout: float | None = None) -> bytes:
        """Send a request and return its response, including the header. Raises the same errors as ``BlockingCaller.call``."""
        response = await self.call_raw(request, timeout)
        check(status_of(response), self.service)
        return response

    async def call_raw(self, request: bytes, timeout: float | None = None, *, flow_limit: int = HARD_STOP) -> bytes:
        """Like ``call``, but return the response without checking its status."""
        self._open_channel()  # Check before locking: a forked child may have inherited the lock while it was held.
        try:
            async with asyncio.timeout(timeout), self._call_lock:
                while self._owed_responses:
                    await self._next_response()
                self._put(self._open_channel(), (request,), flow_limit, 1)
                return await self._next_response()
        except TimeoutError as error:
            raise TimedOut(self.service) from error

    def send(self, request: bytes, flow_limit: int = SOFT_STOP) -> None:
        """Send a request that has no response. Raises TryAgain, LibraryError, TooBig, BadHandle."""
        self.send_many((request,), flow_limit)

    def send_many(self, requests: Sequence[bytes], flow_limit: int = SOFT_STOP) -> int:
        """``BlockingCaller.send_many`` for asyncio. It never waits."""
        channel = self._open_channel()
        if not requests:
            return 0
        return self._put(channel, requests[:SEND_BATCH], flow_limit, 0)

    async def next_event(self, timeout: float | None = None) -> bytes | None:
        """Return the next event, including its header, or None after ``timeout`` seconds. A timeout of None waits indefinitely.

        Raises LibraryError once the daemon has disconnected and all events are read, and BadHandle if the connection is closed.
        """
        channel = self._channel
        if channel is not None and channel.read_ahead and not channel.lost and self._monotonic() < self._yield_at:
            try:
                return channel.read_ahead.popleft()
            except BaseException as error:
                channel.abandon(error)
                raise
        events = await self.next_events(timeout, 1)
        return events[0] if events else None

    async def next_events(self, timeout: float | None = None, maximum: int = EVENT_BATCH) -> list[bytes]:
        """Return up to ``maximum`` events, waiting up to ``timeout`` seconds for the first."""
        if self._monotonic() >= self._yield_at:
            await asyncio.sleep(0)  # Yield before taking an event, so that cancellation cannot lose it.
            self._yield_at = self._monotonic() + _TIME_SLICE
        channel = self._open_channel()
        events: list[bytes] = []
        if not self._event_lock.locked() and (events := self._take_events(channel, maximum)):
            return events
        try:
            async with asyncio.timeout(timeout), self._event_lock:
                while True:
                    await self._readable()
                    self._yield_at = self._monotonic() + _TIME_SLICE
                    if events := self._take_events(self._open_channel(), maximum):
                        return events
        except TimeoutError:
            return events
        except BaseException as error:
            if events:
                channel.abandon(error)
            raise

    def pending_events(self, maximum: int = EVENT_BATCH) -> list[bytes]:
        """Return pending events without waiting, for clients that poll ``fileno`` themselves. Raises LibraryError, BadHandle."""
        return self._take_events(self._open_channel(), maximum)

    async def aclose(self) -> None:
        """Close the connection. Calls in progress raise LibraryError or BadHandle. Idempotent."""
        if self._closing:
            return
        self._closing = True
        channel, self._channel = self._channel, None
        if channel is None:
            return
        if channel.inherited:  # The thread and the event loop registrations belong to the parent.
            channel.close()
            return
        loop = asyncio.get_running_loop()
        loop.remove_reader(channel.fileno())
        loop.remove_writer(channel.fileno())
        if self._event_waiter is not None:
            _resolve(self._event_waiter)
        if self._waiting is not None:
            self._waiting.add_done_callback(_read_result)
            channel.interrupt()
        await asyncio.shield(self._transport.close())

    async def __aenter__(self) -> Self:
        await self.connect()
        return self

    async def __aexit__(self, *unused: object) -> None:
        await self.aclose()

    def _open_channel(self) -> ClientChannel:
        channel = self._channel
        if channel is None:
            raise BadHandle(self.service)
        if channel.inherited:
            raise channel.error()
        return channel

    def _abandon(self, cause: BaseException) -> None:
        """Disconnect, because a message that was taken will not reach the application."""
        if self._channel is not None:
            self._channel.abandon(cause)

    async def _shake_hands(self, service: str, max_message_size: int) -> ClientTransport:
        loop = asyncio.get_running_loop()
        address, user = locate(service, self._daemon)
        with closing(shake_hands(address, max_message_size, user)) as steps:
            while True:
                try:
                    connection = next(steps)
                except StopIteration as end:
                    return _ThreadTransport(Channel(service, *end.value))
                if connection is None:
                    await asyncio.sleep(BACKLOG_PAUSE)
                    continue
                ready: asyncio.Future[None] = loop.create_future()
                loop.add_reader(connection.fileno(), _resolve, ready)
                try:
                    await ready
                finally:
                    loop.remove_reader(connection.fileno())

    def _put(self, channel: ClientChannel, requests: Sequence[bytes], flow_limit: int, responses: int) -> int:
        try:
            sent = channel.put(requests, flow_limit)
            self._owed_responses += responses
            self._wake()
            return sent
        except BaseException as error:
            channel.abandon(error)
            raise

    def _take_events(self, channel: ClientChannel, maximum: int) -> list[bytes]:
        try:
            return channel.take_events(maximum)
        except BaseException as error:
            channel.abandon(error)
            raise

    def _wake(self) -> None:
        channel = self._open_channel()
        if not channel.wake():
            asyncio.get_running_loop().add_writer(channel.fileno(), self._wake_again, channel)

    def _wake_again(self, channel: ClientChannel) -> None:
        try:
            if not channel.wake():
                return
        except LibraryError:
            pass  # Pending calls will detect the lost connection themselves.
        asyncio.get_running_loop().remove_writer(channel.fileno())

    async def _next_response(self) -> bytes:
        response = None
        for _ in range(_SPINS if self._waiting is None else 0):
            await asyncio.sleep(0)
            try:
                if (response := self._open_channel().take_response()) is not None:
                    break
            except BaseException as error:
                self._abandon(error)
                raise
        while response is None:
            channel = self._open_channel()
            if self._waiting is None:
                channel.check_alive()
                self._waiting = self._transport.take_response()
            # If this call is cancelled, the next call collects the future's result.
            response = await asyncio.shield(self._waiting)
            self._waiting = None
        self._owed_responses -= 1
        return response

    async def _readable(self) -> None:
        """Wait until the socket is readable or ``aclose`` is called."""
        loop = asyncio.get_running_loop()
        channel = self._open_channel()
        ready: asyncio.Future[None] = loop.create_future()
        self._event_waiter = ready
        loop.add_reader(channel.fileno(), _resolve, ready)
        try:
            await ready
        finally:
            if self._channel is channel:
                loop.remove_reader(channel.fileno())


def _resolve(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


def _read_result(future: asyncio.Future[bytes | None]) -> None:
    """Retrieve the future's exception, so that asyncio does not log it as never retrieved."""
    if not future.cancelled():
        future.exception()
