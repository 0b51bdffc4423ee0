"""A replica's connection to the daemon."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Unpack

from coroipc.errors import CorosyncError
from coroipc.handshake import Daemon
from libcpg.async_api import AsyncCpg
from libcpg.messages import Deliver
from libcpg.replication.daemon_monitor import DaemonMonitor
from libcpg.session import MCAST_FLOW_LIMIT, Event

CONNECT_TIMEOUT: Final = 10.0
READ_AHEAD_LIMIT: Final = 64 << 20
"""The size limit in bytes for the messages that are read while the event loop is blocked."""
_EVENTS_PER_READ: Final = 1 << 14
"""More than the event ring holds."""
_MANY_EVENTS: Final = 64
_MANY_BYTES: Final = 128 << 10
"""A read that has emptied a full ring returns at least this much, since no message takes more than the rest of the ring."""


class CallbackCpg(AsyncCpg):
    """A connection that can be served from event loop callbacks."""

    def __init__(self, **daemon: Unpack[Daemon]) -> None:
        super().__init__(timeout=CONNECT_TIMEOUT, **daemon)
        self.monitor: DaemonMonitor | None = None
        self._ahead: list[Event] = []
        self._bytes_ahead = 0

    async def aclose(self) -> None:
        try:
            await super().aclose()  # First, because the other replicas are waiting for it.
        finally:
            if self.monitor is not None:
                await self.monitor.aclose()

    def pending_events(self) -> list[Event]:
        events, self._ahead, self._bytes_ahead = self._ahead, [], 0
        return events + self._read()

    def read_ahead(self) -> list[Event]:
        """Return the events that have arrived since the last call. ``pending_events`` will return them again."""
        known = len(self._ahead)
        while self._bytes_ahead < READ_AHEAD_LIMIT and (events := self._read()):
            self._ahead += events
            self._bytes_ahead += _size(events)
        return self._ahead[known:]

    def _read(self) -> list[Event]:
        return [event for event in map(self._event, self._caller.pending_events(_EVENTS_PER_READ)) if event is not None]

    def is_alive(self) -> bool:
        """Poll the socket, and return whether it is still connected. Any thread may call this."""
        try:
            self._caller._open_channel().check_alive()
        except CorosyncError:
            return False
        return True

    def hang_up(self) -> None:
        """Leave the group without the event loop."""
        self._caller._abandon(SystemExit())

    def send(self, messages: Collection[bytes]) -> int:
        return self._caller.send_many(self._session.mcast_many(messages), MCAST_FLOW_LIMIT)


def may_have_backlog(events: list[Event]) -> bool:
    """Return whether the daemon may have held back further events, because the ring or the socket was full."""
    return len(events) >= _MANY_EVENTS or _size(events) >= _MANY_BYTES


def _size(events: list[Event]) -> int:
    return sum([len(event.data) for event in events if isinstance(event, Deliver)])
