"""The asyncio quorum client. It is a separate module because asyncio is slow to import."""

from __future__ import annotations

from coroipc.async_library import AsyncLibrary
from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import call
from libquorum import messages
from libquorum.api import Session
from libquorum.messages import Event, Model, Track, decode_event


class AsyncQuorum(AsyncLibrary[Event]):
    """A connection to the quorum service, for asyncio."""

    def __init__(
        self,
        model: int = Model.V1,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """The parameters are those of :class:`Quorum`. The constructor does not connect."""
        self._session = Session(model)
        super().__init__(
            "quorum",
            decode_event,
            self._session.choose_model,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

    async def getquorate(self) -> bool:
        """``Quorum.getquorate`` for asyncio."""
        return (await self._run(call(messages.GetquorateRequest(), messages.GetquorateResponse))).quorate

    async def trackstart(self, flags: int = Track.CHANGES) -> None:
        """``Quorum.trackstart`` for asyncio."""
        await self._run(call(messages.TrackstartRequest(flags)))

    async def trackstop(self) -> None:
        """``Quorum.trackstop`` for asyncio."""
        await self._run(call(messages.TrackstopRequest()))

    @property
    def provider(self) -> int:
        """The Provider that the daemon reported on connecting."""
        return self._session.provider
