"""The asyncio cfg client. It is a separate module because asyncio is slow to import."""

from __future__ import annotations

from coroipc.async_library import AsyncLibrary
from coroipc.handshake import SMALL_MESSAGES
from coroipc.library import call
from libcfg import messages
from libcfg.messages import Interface, NodeStatus, ShutdownFlag, ShutdownRequested, decode_event


class AsyncCfg(AsyncLibrary[ShutdownRequested]):
    """A connection to the cfg service, for asyncio."""

    def __init__(
        self,
        *,
        timeout: float | None = None,
        instance: str | None = None,
        socket_directory: str | None = None,
        server_user: int | str | None = None,
        max_message_size: int = SMALL_MESSAGES,
    ) -> None:
        """The parameters are those of :class:`Cfg`. The constructor does not connect."""
        super().__init__(
            "cfg",
            decode_event,
            timeout=timeout,
            instance=instance,
            socket_directory=socket_directory,
            server_user=server_user,
            max_message_size=max_message_size,
        )

    async def ring_status(self) -> tuple[Interface, ...]:
        """``Cfg.ring_status`` for asyncio."""
        return (await self._run(call(messages.RingStatusRequest(), messages.RingStatusResponse))).interfaces

    async def ring_reenable(self) -> None:
        """``Cfg.ring_reenable`` for asyncio."""
        await self._run(call(messages.RingReenableRequest()))

    async def kill_node(self, nodeid: int, reason: str = "") -> None:
        """``Cfg.kill_node`` for asyncio."""
        await self._run(call(messages.KillNodeRequest(nodeid, reason)))

    async def try_shutdown(self, flags: int = ShutdownFlag.REQUEST) -> None:
        """``Cfg.try_shutdown`` for asyncio."""
        await self._run(call(messages.TryShutdownRequest(flags)))

    async def replyto_shutdown(self, agree: bool) -> None:
        """``Cfg.replyto_shutdown`` for asyncio."""
        await self._run(call(messages.ReplytoShutdownRequest(agree)))

    async def node_addresses(self, nodeid: int = 0) -> tuple[str, ...]:
        """``Cfg.node_addresses`` for asyncio."""
        return (await self._run(call(messages.GetNodeAddrsRequest(nodeid), messages.GetNodeAddrsResponse))).as_text()

    async def local_nodeid(self) -> int:
        """``Cfg.local_nodeid`` for asyncio."""
        return (await self._run(call(messages.LocalGetRequest(), messages.LocalGetResponse))).nodeid

    async def reload_configuration(self) -> None:
        """``Cfg.reload_configuration`` for asyncio."""
        await self._run(call(messages.ReloadConfigRequest()))

    async def reopen_log_files(self) -> None:
        """``Cfg.reopen_log_files`` for asyncio."""
        await self._run(call(messages.ReopenLogFilesRequest()))

    async def node_status(self, nodeid: int) -> NodeStatus:
        """``Cfg.node_status`` for asyncio."""
        return await self._run(call(messages.NodeStatusRequest(nodeid), NodeStatus))

    async def trackstart(self) -> None:
        """``Cfg.trackstart`` for asyncio."""
        await self._run(call(messages.TrackstartRequest()))

    async def trackstop(self) -> None:
        """``Cfg.trackstop`` for asyncio."""
        await self._run(call(messages.TrackstopRequest()))
