"""The asyncio cmap client. It is a separate module because asyncio is slow to import."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import aclosing
from functools import partial
from typing import TypeVar

from coroipc.async_library import AsyncLibrary
from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import Operation, call
from libcmap import messages
from libcmap.listing import Listing
from libcmap.messages import IterationNextResponse, Map, Track
from libcmap.session import ANY_CHANGE, KeyChange, Session, Tracker
from libcmap.values import Plain, Value

R = TypeVar("R")


class AsyncCmap(AsyncLibrary[KeyChange]):
    """A connection to the configuration map or, with ``Map.STATS``, to the statistics, for asyncio."""

    def __init__(
        self,
        map_id: int = Map.ICMAP,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """The parameters are those of :class:`Cmap`. The constructor does not connect."""
        session = self._session = Session(map_id)
        super().__init__(
            "cmap",
            session.event,
            session.choose_map,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

    async def get(self, key: str) -> Plain:
        """``Cmap.get`` for asyncio."""
        return (await self._run(self._session.get(key))).value

    async def get_typed(self, key: str) -> Value:
        """``Cmap.get_typed`` for asyncio."""
        return await self._run(self._session.get(key))

    async def set(self, key: str, value: Plain, kind: int | None = None) -> None:
        """``Cmap.set`` for asyncio."""
        await self._run(self._session.set(key, value, kind))

    async def delete(self, key: str) -> None:
        """``Cmap.delete`` for asyncio."""
        await self._run(self._session.change(messages.DeleteRequest(key)))

    async def adjust(self, key: str, step: int) -> None:
        """``Cmap.adjust`` for asyncio."""
        await self._run(self._session.change(messages.AdjustRequest(key, step)))

    async def increment(self, key: str) -> None:
        """``Cmap.increment`` for asyncio."""
        await self._run(self._session.change(messages.AdjustRequest(key, 1)))

    async def decrement(self, key: str) -> None:
        """``Cmap.decrement`` for asyncio."""
        await self._run(self._session.change(messages.AdjustRequest(key, -1)))

    async def iteration_initialize(self, prefix: str = "") -> int:
        """``Cmap.iteration_initialize`` for asyncio."""
        return (await self._run(call(messages.IterationRequest(prefix), messages.IterationResponse))).handle

    async def iteration_next(self, handle: int) -> IterationNextResponse:
        """``Cmap.iteration_next`` for asyncio."""
        return await self._run(call(messages.IterationNextRequest(handle), IterationNextResponse))

    async def iteration_finalize(self, handle: int) -> None:
        """``Cmap.iteration_finalize`` for asyncio."""
        await self._run(call(messages.IterationFinalizeRequest(handle)))

    async def set_current_map(self, map_id: int) -> None:
        """``Cmap.set_current_map`` for asyncio."""
        await self._run(call(messages.SetCurrentMapRequest(map_id)))

    async def track(self, key: str = "", kind: Track = ANY_CHANGE, *, prefix: bool = False) -> Tracker:
        """``Cmap.track`` for asyncio."""
        return await self._run(self._session.track(key, kind, prefix=prefix))

    async def untrack(self, tracker: Tracker) -> None:
        """``Cmap.untrack`` for asyncio."""
        await self._run(self._session.untrack(tracker))

    def iterate(self, prefix: str = "") -> AsyncIterator[IterationNextResponse]:
        """``Cmap.iterate`` for asyncio."""
        return self._list(prefix, Listing(self._session).next_keys)

    def items(self, prefix: str = "") -> AsyncIterator[tuple[str, Value]]:
        """``Cmap.items`` for asyncio."""
        return self._list(prefix, Listing(self._session).next_items)

    async def _list(self, prefix: str, follow: Callable[[int], Operation[Iterable[R]]]) -> AsyncIterator[R]:
        start = partial(self.iteration_initialize, prefix)
        batches = self._iterate(start, lambda handle: self._run(follow(handle)), self.iteration_finalize)
        async with aclosing(batches):
            async for batch in batches:
                for each in batch:
                    yield each
