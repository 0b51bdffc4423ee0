"""What a client takes from its operating system: the clock, its pid and its connections.

The libraries reach these through ``current_system``, so that a simulator can supply its own for the code that it runs.
"""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

if TYPE_CHECKING:
    import asyncio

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


class System(NamedTuple):
    """The defaults are those of a real process."""

    monotonic: Callable[[], float] = time.monotonic
    """The clock of the event loop."""
    getpid: Callable[[], int] = os.getpid
    """Returns the pid by which the daemon knows this process."""
    before_blocking: Callable[[str], None] = lambda client: None
    """Called with a description of each blocking client before it connects. It may refuse by raising an exception."""
    connect: Callable[[str, int], Awaitable[ClientTransport]] | None = None
    """Replaces the handshake of an asyncio client. It takes the service's name and the maximum message size."""


current_system: Final = ContextVar("current_system", default=System())  # noqa: B039 - immutable
