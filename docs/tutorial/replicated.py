"""The dictionary of ``simple.py`` on top of ``libcpg.replication.Core``. It has no I/O, so that it runs in the simulator."""

from __future__ import annotations

import json
from collections.abc import Callable

from libcpg import Event
from libcpg.replication import Core, State


class NoMajority(Exception):
    """This replica is not part of a working majority."""


class ReplicatedDictionary:
    """One replica, in a cluster whose node ids are 1 to ``replicas``."""

    def __init__(self, replicas: int, address: tuple[int, int], send: Callable[[bytes], None]) -> None:
        """``address`` is this client's node id and pid; ``send`` multicasts a message to the group."""
        self.data: dict[str, str] = {}
        self._core = Core(self, address, range(1, replicas + 1), create=True)
        self._send = send

    @property
    def writable(self) -> bool:
        return self._core.status.state is State.READY

    def set(self, key: str, value: str, done: Callable[[bool], None]) -> None:
        """Set a key, and call ``done(True)`` once a majority has it. Raises NoMajority."""
        if not self.writable:
            raise NoMajority(self._core.status.state.value)
        self._core.submit(json.dumps([key, value]).encode(), lambda outcome: done(isinstance(outcome, bytes)))
        self._core.advance(0.0, self._send)

    def handle(self, event: Event) -> None:
        """Process an event of the group. With a constant time there are no timeouts, only membership changes."""
        self._core.handle(event, 0.0)
        self._core.advance(0.0, self._send)

    def apply(self, command: bytes) -> bytes:
        key, value = json.loads(command)
        self.data[key] = value
        return b""

    def snapshot(self) -> bytes:
        return json.dumps(self.data).encode()

    def restore(self, snapshot: bytes) -> None:
        self.data = json.loads(snapshot)
