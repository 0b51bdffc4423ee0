"""A replicated ledger that runs in the simulator: a state machine, driven through ``libcpg.replication.Core``."""

from __future__ import annotations

import json
from typing import Protocol

from libcpg import Event
from libcpg.replication import Core, State

GROUP = "ledger"
Place = tuple[int, int]
"""A replica's node id and pid."""
Entry = tuple[str, int]
"""A name and an amount."""


class Member(Protocol):
    """The part of the simulator's client that a replica uses."""

    place: Place

    def join(self, group: str) -> None: ...
    def mcast(self, data: bytes) -> None: ...


class Ledger:
    """One replica, in a cluster whose node ids are 1 to ``replicas``."""

    def __init__(self, replicas: int) -> None:
        self.entries: list[Entry] = []
        self.acknowledged: list[str] = []
        """This replica's entries that a majority has confirmed."""
        self._replicas = range(1, replicas + 1)

    @property
    def active(self) -> bool:
        return hasattr(self, "_core") and self._core.status.state is State.READY

    def start(self, member: Member) -> None:
        """Join the group. Pass each of its events to ``told``."""
        self._send = member.mcast
        self._core = Core(self, member.place, self._replicas, create=True)
        member.join(GROUP)

    def add(self, name: str, amount: int) -> None:
        """Submit an entry. It is retried until it is acknowledged, and applied once."""

        def done(outcome: object) -> None:
            if isinstance(outcome, bytes):
                self.acknowledged.append(name)

        self._core.submit(json.dumps([name, amount]).encode(), done)
        self._core.advance(0.0, self._send)

    def told(self, event: Event) -> None:
        self._core.handle(event, 0.0)
        self._core.advance(0.0, self._send)

    def apply(self, command: bytes) -> bytes:
        name, amount = json.loads(command)
        self.entries.append((name, amount))
        return b""

    def snapshot(self) -> bytes:
        return json.dumps(self.entries).encode()

    def restore(self, snapshot: bytes) -> None:
        self.entries = [(name, amount) for name, amount in json.loads(snapshot)]
