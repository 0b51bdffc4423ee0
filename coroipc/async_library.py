"""What the client libraries share for asyncio: a connection that carries out the operations of ``library``."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from typing import Generic, Self, TypeVar, Unpack

from coroipc.async_caller import AsyncCaller
from coroipc.caller import deadline_after, remaining
from coroipc.errors import BadHandle, CorosyncError, NoSections
from coroipc.handshake import SMALL_MESSAGES, Daemon
from coroipc.library import Call, OneWay, Operation, Step

R = TypeVar("R")
E = TypeVar("E")


class AsyncLibrary(Generic[E]):
    """One connection to a service of the daemon, for asyncio. ``async with``, or ``connect`` and ``aclose``."""

    def __init__(
        self,
        service: str,
        event: Callable[[bytes], E | None],
        opening: Callable[[], Operation[object]] | None = None,
        closing: Callable[[], Operation[object]] | None = None,
        *,
        max_message_size: int = SMALL_MESSAGES,
        **daemon: Unpack[Daemon],
    ) -> None:
        """Takes the same arguments as ``BlockingLibrary``, but does not connect yet."""
        self._event = event
        self._closing = closing
        self._opening = opening
        self._caller = AsyncCaller(service, max_message_size=max_message_size, **daemon)

    async def connect(self) -> None:
        """Connect, once. Raises LibraryError, TryAgain, AccessDenied."""
        await self._caller.connect()
        if self._opening is not None:
            try:
                await self._run(self._opening())
            except BaseException:
                await self.aclose()
                raise

    def fileno(self) -> int:
        """The descriptor of the connection (C: <service>_fd_get). Raises BadHandle."""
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
            event = self._event(message)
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
    ) -> AsyncIterator[R]:
        """As ``BlockingLibrary._iterate``."""
        handle = await start()
        try:
            with suppress(NoSections):
                while True:
                    yield await follow(handle)
        finally:
            with suppress(BadHandle):  # The connection may be closed by now.
                await end(handle)

    def __aiter__(self) -> AsyncIterator[E]:
        """Events, without end."""
        return self.events()

    async def aclose(self) -> None:
        """Close the connection (C: <service>_finalize). Idempotent."""
        try:
            if self._closing is not None:
                await self._run(self._closing())
        except CorosyncError:
            pass  # The daemon has gone or is under pressure, or this is the second call; the connection ends all the same.
        finally:
            await self._caller.aclose()

    async def __aenter__(self) -> Self:
        """Connect; ``aclose`` follows at the end of the block."""
        await self.connect()
        return self

    async def __aexit__(self, *unused: object) -> None:
        """Close."""
        await self.aclose()

    async def _take(self, step: Step) -> bytes:
        if isinstance(step, Call):
            return await self._caller.call_raw(step.request, flow_limit=step.flow_limit)
        if isinstance(step, OneWay):
            self._caller.send(step.request, flow_limit=step.flow_limit)
            # Nothing here waits, and a loop of sends must not starve the task that reads the events.
            await asyncio.sleep(0)
        else:
            await asyncio.sleep(step.seconds)
        return b""

    async def _run(self, operation: Operation[R]) -> R:
        try:
            step = next(operation)
            while True:
                try:
                    answer = await self._take(step)
                except CorosyncError as error:
                    step = operation.throw(error)
                else:
                    step = operation.send(answer)
        except StopIteration as end:
            result: R = end.value
            return result
        finally:
            operation.close()  # What it holds must not wait until an exception is forgotten that has passed by it.
