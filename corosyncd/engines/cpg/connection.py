"""A client's group membership state, and the requests that each state allows.

The tables follow docs/protocol/client-api.md §3.3 and docs/protocol/services.md §3.2. Upstream never resets the state, so a
second join always fails. Here a connection may join again once the client has read its own leave. Before that it gets EXIST, as
it does upstream, because it would take the unread events for those of the new membership. pmxcfs reconnects after that error.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from coroipc.errors import Status
from corosyncd.engines.cpg.zero_copy import Buffers
from corosyncd.engines.engine import Client
from libcpg.messages import IterationNextResponse


class State(Enum):
    """A connection's membership state."""

    UNJOINED = "unjoined"
    JOIN_STARTED = "join started"
    JOINED = "joined"
    LEAVE_STARTED = "leave started"


JOIN: Final = {
    State.UNJOINED: Status.OK,
    State.JOIN_STARTED: Status.EXIST,
    State.JOINED: Status.EXIST,
    State.LEAVE_STARTED: Status.EXIST,
}
"""The status of a join request, by state."""

LEAVE: Final = {
    State.UNJOINED: Status.NOT_EXIST,
    State.JOIN_STARTED: Status.BUSY,
    State.JOINED: Status.OK,
    State.LEAVE_STARTED: Status.NOT_EXIST,
}
"""The status of a leave request, by state."""


@dataclass(slots=True, eq=False)
class CpgConnection:
    """The cpg engine's state for one client."""

    client: Client
    state: State = State.UNJOINED
    sends: bool = False
    """Whether the client may send messages. Derived from ``state``, and cached for the hot path."""
    group: bytes = b""
    pid: int = 0
    initial_owed: bool = False
    """Whether the client asked for the Totem membership with its first configuration change and has yet to receive it."""
    knows_safe_delivery: bool = False
    """Whether the client understands ``TransitionalConfiguration`` events. The C library would fail on them."""
    listening: bool = True
    """Whether the client receives events. False once it has finalised or disconnected."""
    transitions: int = 0
    """The number of configuration changes sent to the client."""
    transitions_at_first: int = 0
    """The value of ``transitions`` when the client started its current fragmented message."""
    events_since_leave: int | None = None
    """The number of events sent to the client after its own leave. None unless it has left, and not joined since."""
    buffers: Buffers = field(default_factory=Buffers)
    iterations: dict[int, Iterator[IterationNextResponse | None]] = field(default_factory=dict)
    next_iteration: int = 1
    warned: bool = False
    """Whether a warning about a rejected message or buffer has already been logged for this client."""

    def enter(self, state: State) -> None:
        """Change the state."""
        self.state = state
        self.sends = state in (State.JOIN_STARTED, State.JOINED)
