"""The interfaces of an asyncio client's connection, which a simulator implements too. Blocking clients do not import them."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import Protocol

from coroipc.errors import LibraryError


class ClientChannel(Protocol):
    """What an asyncio client needs of a connection. ``coroipc.channel.Channel`` is the real one, and documents each member."""

    lost: bool
    inherited: bool
    read_ahead: deque[bytes]

    def fileno(self) -> int: ...
    def put(self, requests: Sequence[bytes], flow_limit: int) -> int: ...
    def wake(self) -> bool: ...
    def take_response(self) -> bytes | None: ...
    def take_events(self, maximum: int) -> list[bytes]: ...
    def check_alive(self) -> None: ...
    def error(self) -> LibraryError: ...
    def abandon(self, cause: BaseException) -> None: ...
    def interrupt(self) -> None: ...
    def close(self) -> None: ...


class ClientTransport(Protocol):
    """A channel, and its operations that would block the event loop."""

    @property
    def channel(self) -> ClientChannel: ...

    def take_response(self) -> asyncio.Future[bytes | None]:
        """Wait for the next response. The result is None if the caller should check that the daemon is alive."""

    def close(self) -> asyncio.Future[None]:
        """Close the channel, after any wait for a response has ended."""
