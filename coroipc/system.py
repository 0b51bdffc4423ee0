"""What a client takes from its operating system: the clock, its pid and its connections.

The libraries reach these through ``current_system``, so that a simulator can supply its own for the code that it runs.
"""

from __future__ import annotations

import os
import time
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from coroipc.client_transport import ClientTransport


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
