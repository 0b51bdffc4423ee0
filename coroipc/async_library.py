"""The base class of the asyncio client libraries. It runs the operations defined in ``library``."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Generic, Self, TypeVar, Unpack

from coroipc.async_caller import AsyncCaller
from coroipc.caller import deadline_after, remaining
from coroipc.channel import CLOSE_TIMEOUT
from coroipc.errors import BadHandle, CorosyncError, NoSections, TimedOut, TryAgain
from coroipc.handshake import SMALL_MESSAGES, Daemon
from coroipc.library import LONGEST_PAUSE, Call, Deadline, Operation, Sleep, Step, was_refused

R = TypeVar("R")
E = TypeVar("E")

CANCELLED_CLOSE_TIMEOUT = 0.25
"""The timeout used instead of CLOSE_TIMEOUT when an ``async with`` block is cancelled or times out.

It is short because the daemon may be unresponsive.
"""


class AsyncLibrary(Generic[E]):
    """An asyncio connection to one service. Use it with ``async with``, or call ``connect`` and ``aclose``."""

    timeout: float | None
    """Seconds that each call may take, as in the blocking class. Calls can also be cancelled."""

    def __init__(
        self,
        service: str,
        event: Callable[[bytes], E | None],
        opening: Callable[[], Operation[object]] | None = None,
        closing: Callable[[], Operation[object]] | None = None,
        *,
        max_message_size: int = SMALL_MESSAGES,
        timeout: float | None = None,
        **daemon: Unpack[Daemon],
    ) -> None:
        """The parameters are those of ``BlockingLibrary``. The constructor does not connect."""
        self._event = event
        self._closing = closing
        self._opening = opening
        self._service = service
        self.timeout = timeout
        self._caller = AsyncCaller(service, max_message_size=max_message_size, **daemon)

    async def connect(self) -> None:
        """Connect to the daemon. Call this only once. Raises LibraryError, TryAgain, TimedOut, AccessDenied."""
        deadline = None if self.timeout is None else Deadline(self._service, self.timeout)
        while True:
            try:
                await self._caller.connect(None if deadline is None else deadline.left())
                break
            except TryAgain:
                if deadline is None:
                    raise
                await asyncio.sleep(deadline.pause(LONGEST_PAUSE))
        if self._opening is not None:
            try:
                await self._run(self._opening())
            except BaseException:
                await self._close(CANCELLED_CLOSE_TIMEOUT)
                raise

    def fileno(self) -> int:
        """Return the connection's descriptor (C: <service>_fd_get). Raises BadHandle."""
        return self._caller.fileno()

    async def next_event(self, timeout: float | None = None) -> E | None:
        """Return the next event, or None after ``timeout`` seconds. A timeout of None waits indefinitely.

        Raises LibraryError if the connection is lost, MessageError for a malformed event, BadHandle after ``aclose``.
        """
        deadline = deadline_after(timeout)
        while True:
            message = await self._caller.next_event(timeout)
            if message is None:
                return None
            try:
                event = self._event(message)
            except BaseException as error:
                self._caller._abandon(error)
                raise
            if event is not None:
                return event
            timeout = remaining(deadline)

    async def events(self, timeout: float | None = None) -> AsyncIterator[E]:
        """Yield events until none arrives for ``timeout`` seconds or the connection is closed. 0 yields only pending events.

        Raises LibraryError, MessageError.
        """
        with suppress(BadHandle):  # Another task may close the connection while this one waits.
            while (event := await self.next_event(timeout)) is not None:
                yield event

    async def _iterate(
        self, start: Callable[[], Awaitable[int]], follow: Callable[[int], Awaitable[R]], end: Callable[[int], Awaitable[None]]
    ) -> AsyncGenerator[R, None]:
        """``BlockingLibrary._iterate`` for asyncio."""
        handle = await start()
        try:
            with suppress(NoSections):
                while True:
                    yield await follow(handle)
        finally:
            with suppress(BadHandle):  # The connection may be closed by now.
                await end(handle)

    def __aiter__(self) -> AsyncIterator[E]:
        """Iterate over events until the connection is closed."""
        return self.events()

    async def aclose(self) -> None:
        """Close the connection (C: <service>_finalize). Idempotent.

        Waits up to 2 s, or ``timeout`` if that is shorter, for the daemon to accept earlier multicasts.
        """
        await self._close(CLOSE_TIMEOUT)

    async def __aenter__(self) -> Self:
        await self.connect()
        return self

    async def __aexit__(self, kind: object = None, error: object = None, trace: object = None) -> None:
        if isinstance(error, (asyncio.CancelledError, TimeoutError, TimedOut)):
            await self._close(CANCELLED_CLOSE_TIMEOUT)
        else:
            await self.aclose()

    async def _close(self, limit: float) -> None:
        try:
            if self._closing is not None:
                await self._run(self._closing(), limit if self.timeout is None else min(self.timeout, limit))
        except CorosyncError:
            pass  # The daemon is gone or overloaded, or the connection is already closed. Close it regardless.
        finally:
            await self._caller.aclose()

    async def _send(self, requests: Sequence[bytes], flow_limit: int, timeout: float | None) -> int:
        """``BlockingLibrary._send`` for asyncio. If it is cancelled, nothing has been sent.

        Sending never blocks, so the caller must yield: a loop of sends would otherwise starve the task that reads events.
        """
        if timeout is None:
            timeout = self.timeout
        deadline = None if timeout is None else Deadline(self._service, timeout)
        while True:
            try:
                return self._caller.send_many(requests, flow_limit)
            except TryAgain:
                if deadline is None:
                    raise
            await asyncio.sleep(deadline.pause())

    async def _take(self, step: Step, timeout: float | None = None) -> bytes:
        if isinstance(step, Call):
            return await self._caller.call_raw(step.request, timeout, flow_limit=step.flow_limit)
        self._caller.check_open()
        await asyncio.sleep(step.seconds)
        return b""

    async def _take_before(self, deadline: Deadline, step: Step) -> bytes:
        if isinstance(step, Sleep):
            return await self._take(Sleep(deadline.pause(step.seconds)))
        while True:
            with suppress(TryAgain):
                response = await self._take(step, deadline.left())
                if not was_refused(step, response):
                    return response
            await asyncio.sleep(deadline.pause())

    async def _run(self, operation: Operation[R], timeout: float | None = None) -> R:
        if timeout is None:
            timeout = self.timeout
        deadline = None if timeout is None else Deadline(self._service, timeout)
        try:
            step = next(operation)
            while True:
                try:
                    answer = await (self._take(step) if deadline is None else self._take_before(deadline, step))
                except CorosyncError as error:
                    step = operation.throw(error)
                else:
                    step = operation.send(answer)
        except StopIteration as end:
            result: R = end.value
            return result
        finally:
            operation.close()  # Release the generator's resources now: a traceback could keep it alive.
