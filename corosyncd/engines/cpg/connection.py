"""One client's place in a group, and what it may ask for there.

The tables are those of docs/protocol/client-api.md §3.3 and docs/protocol/services.md §3.2, with one difference that no program
can depend on: once its leave is delivered, a connection is unjoined and may join again (the upstream daemon forgets to reset it,
so that a second join never succeeds). While the leave is on its way the answer to a join is BUSY, which the C library repeats.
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
    """Where a connection stands."""

    UNJOINED = "unjoined"
    JOIN_STARTED = "join started"
    JOINED = "joined"
    LEAVE_STARTED = "leave started"


JOIN: Final = {
    State.UNJOINED: Status.OK,
    State.JOIN_STARTED: Status.EXIST,
    State.JOINED: Status.EXIST,
    State.LEAVE_STARTED: Status.BUSY,
}
"""Answer to a join request."""

LEAVE: Final = {
    State.UNJOINED: Status.NOT_EXIST,
    State.JOIN_STARTED: Status.BUSY,
    State.JOINED: Status.OK,
    State.LEAVE_STARTED: Status.NOT_EXIST,
}
"""Answer to a leave request."""


@dataclass(slots=True, eq=False)
class Connection:
    """A client of this engine."""

    client: Client
    state: State = State.UNJOINED
    sends: bool = False
    """Whether it may send messages and fragments: what follows from the state, kept apart for the hot path."""
    group: bytes = b""
    pid: int = 0
    initial_owed: bool = False
    """It asked for the totem membership with its first configuration change and has not had it yet."""
    knows_safe_delivery: bool = False
    """It understands ``TransitionalConfiguration`` events; the C library would fail on them."""
    listening: bool = True
    """False once the client has finalised or gone: no more events."""
    transitions: int = 0
    """Configuration changes that it was told of."""
    transitions_at_first: int = 0
    """The same when it began its present fragmented message."""
    buffers: Buffers = field(default_factory=Buffers)
    iterations: dict[int, Iterator[IterationNextResponse | None]] = field(default_factory=dict)
    next_iteration: int = 1
    warned: bool = False
    """A message or a buffer of it was refused, and the log says so already."""

    def enter(self, state: State) -> None:
        """Change the state."""
        self.state = state
        self.sends = state in (State.JOIN_STARTED, State.JOINED)
