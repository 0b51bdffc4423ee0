"""The asyncio cpg client. It is a separate module because asyncio is slow to import."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from functools import partial

from coroipc.async_library import AsyncLibrary
from coroipc.handshake import LARGE_MESSAGES
from coroipc.layouts import Buffer
from coroipc.library import call
from libcpg import messages, zero_copy_buffer
from libcpg.assembly import ASSEMBLY_LIMIT
from libcpg.messages import Address, Guarantee, Iteration, IterationNextResponse
from libcpg.session import MCAST_FLOW_LIMIT, Event, Group, Session, SessionProperties, group_name, open_iteration
from libcpg.zero_copy_buffer import ZeroCopyBuffer

_SAFE = int(Guarantee.SAFE)
_SEND_BATCH = 64
"""Messages per bulk send. A task that reads them back must keep up in its time slice of 1 ms."""


class AsyncCpg(AsyncLibrary[Event], SessionProperties):
    """The asyncio variant of ``Cpg``. Use it with ``async with``, or call ``connect`` and ``aclose``."""

    def __init__(
        self,
        *,
        initial_totem_configuration: bool = False,
        assembly_limit: int = ASSEMBLY_LIMIT,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
    ) -> None:
        """The parameters are those of :class:`Cpg`. The constructor does not connect."""
        session = self._session = Session(initial_totem_configuration=initial_totem_configuration, assembly_limit=assembly_limit)
        super().__init__(
            "cpg",
            session.event,
            closing=session.finalize,
            max_message_size=LARGE_MESSAGES,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
        )

    async def join(self, group: Group) -> None:
        """``Cpg.join`` for asyncio."""
        await self._run(self._session.join(group))

    async def leave(self, group: Group) -> None:
        """``Cpg.leave`` for asyncio."""
        await self._run(self._session.leave(group))

    async def mcast(
        self, data: Buffer | Sequence[Buffer], guarantee: int = Guarantee.AGREED, *, timeout: float | None = None
    ) -> None:
        """``Cpg.mcast`` for asyncio."""
        if guarantee == _SAFE:
            self._session.warn_unless_safe()
        request = self._session.mcast(data, guarantee)
        if isinstance(request, bytes):
            try:
                await self._send((request,), MCAST_FLOW_LIMIT, timeout)
            finally:
                await asyncio.sleep(0)
        else:
            await self._run(request, timeout)

    async def mcast_many(
        self, messages: Collection[Buffer], guarantee: int = Guarantee.AGREED, *, timeout: float | None = None
    ) -> int:
        """``Cpg.mcast_many`` for asyncio."""
        if guarantee == _SAFE:
            self._session.warn_unless_safe()
        await asyncio.sleep(0)  # Yield before sending, so that cancellation cannot lose the count.
        return await self._send(self._session.mcast_many(messages, guarantee, _SEND_BATCH), MCAST_FLOW_LIMIT, timeout)

    async def zero_copy_allocate(self, size: int) -> ZeroCopyBuffer:
        """``Cpg.zero_copy_allocate`` for asyncio."""
        return await self._run(zero_copy_buffer.allocate(size))

    async def zero_copy_mcast(self, buffer: ZeroCopyBuffer, length: int | None = None, guarantee: int = Guarantee.AGREED) -> None:
        """``Cpg.zero_copy_mcast`` for asyncio."""
        if guarantee == _SAFE:
            self._session.warn_unless_safe()
        await self._run(zero_copy_buffer.mcast(buffer, length, guarantee))

    async def zero_copy_free(self, buffer: ZeroCopyBuffer) -> None:
        """``Cpg.zero_copy_free`` for asyncio."""
        await self._run(zero_copy_buffer.free(buffer))

    async def membership(self, group: Group) -> tuple[Address, ...]:
        """``Cpg.membership`` for asyncio."""
        return (await self._run(call(messages.MembershipRequest(group_name(group)), messages.MembershipResponse))).members

    async def local_nodeid(self) -> int:
        """``Cpg.local_nodeid`` for asyncio."""
        return (await self._run(call(messages.LocalRequest(), messages.LocalResponse))).nodeid

    async def iteration_initialize(self, kind: int, group: Group = b"") -> int:
        """``Cpg.iteration_initialize`` for asyncio."""
        return await self._run(open_iteration(kind, group))

    async def iteration_next(self, handle: int) -> IterationNextResponse:
        """``Cpg.iteration_next`` for asyncio."""
        return await self._run(call(messages.IterationNextRequest(handle), IterationNextResponse))

    async def iteration_finalize(self, handle: int) -> None:
        """``Cpg.iteration_finalize`` for asyncio."""
        await self._run(call(messages.IterationFinalizeRequest(handle)))

    def iterate(self, group: Group | None = None, *, names_only: bool = False) -> AsyncIterator[IterationNextResponse]:
        """``Cpg.iterate`` for asyncio."""
        kind = Iteration.ONE_GROUP if group is not None else Iteration.NAME_ONLY if names_only else Iteration.ALL
        start = partial(self.iteration_initialize, kind, group or b"")
        return self._iterate(start, self.iteration_next, self.iteration_finalize)
