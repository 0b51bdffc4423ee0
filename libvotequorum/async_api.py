"""The asyncio votequorum client. It is a separate module because asyncio is slow to import."""

from __future__ import annotations

from coroipc.async_library import AsyncLibrary
from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import call
from libvotequorum import messages
from libvotequorum.messages import Event, Info, Track, decode_event


class AsyncVotequorum(AsyncLibrary[Event]):
    """A connection to the votequorum service, for asyncio."""

    def __init__(
        self,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """The parameters are those of :class:`Votequorum`. The constructor does not connect."""
        super().__init__(
            "votequorum",
            decode_event,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

    async def getinfo(self, nodeid: int = 0) -> Info:
        """``Votequorum.getinfo`` for asyncio."""
        return await self._run(call(messages.GetinfoRequest(nodeid), Info))

    async def setexpected(self, expected_votes: int) -> None:
        """``Votequorum.setexpected`` for asyncio."""
        await self._run(call(messages.SetexpectedRequest(expected_votes)))

    async def setvotes(self, votes: int, nodeid: int | None = None) -> None:
        """``Votequorum.setvotes`` for asyncio."""
        if nodeid is None:
            nodeid = (await self.getinfo()).nodeid
        await self._run(call(messages.SetvotesRequest(votes, nodeid)))

    async def trackstart(self, context: int = 0, flags: int = Track.CHANGES) -> None:
        """``Votequorum.trackstart`` for asyncio."""
        await self._run(call(messages.TrackstartRequest(context, flags)))

    async def trackstop(self) -> None:
        """``Votequorum.trackstop`` for asyncio."""
        await self._run(call(messages.TrackstopRequest()))

    async def qdevice_register(self, name: str) -> None:
        """``Votequorum.qdevice_register`` for asyncio."""
        await self._run(call(messages.QdeviceRegisterRequest(name)))

    async def qdevice_unregister(self, name: str) -> None:
        """``Votequorum.qdevice_unregister`` for asyncio."""
        await self._run(call(messages.QdeviceUnregisterRequest(name)))

    async def qdevice_update(self, old_name: str, new_name: str) -> None:
        """``Votequorum.qdevice_update`` for asyncio."""
        await self._run(call(messages.QdeviceUpdateRequest(old_name, new_name)))

    async def qdevice_poll(self, name: str, cast_vote: bool, ring_nodeid: int, ring_sequence: int) -> None:
        """``Votequorum.qdevice_poll`` for asyncio."""
        await self._run(call(messages.QdevicePollRequest(name, cast_vote, ring_nodeid, ring_sequence)))

    async def qdevice_master_wins(self, name: str, allow: bool) -> None:
        """``Votequorum.qdevice_master_wins`` for asyncio."""
        await self._run(call(messages.QdeviceMasterWinsRequest(name, allow)))

    async def set_qdevice_extra_info(self, data: bytes) -> None:
        """``Votequorum.set_qdevice_extra_info`` for asyncio."""
        await self._run(call(messages.SetExtraInfoRequest(data)))

    async def get_qdevice_extra_info(self, nodeid: int) -> bytes:
        """``Votequorum.get_qdevice_extra_info`` for asyncio."""
        return (await self._run(call(messages.GetExtraInfoRequest(nodeid), messages.ExtraInfoResponse))).data
