"""A replicated dictionary that survives partitions: a majority writes, and a confirmed change is never lost.

docs/start/tutorial.md builds it step by step. It has no I/O: events go in, messages go out through ``send``.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from itertools import count
from typing import Any

from libcpg import ConfigurationChange, Deliver, Event, TotemConfiguration

Address = tuple[int, int]
"""Node id and process id of a replica."""


class NoMajority(Exception):
    """This replica cannot write now: it is not in a group with most of the others, or has not caught up."""


class ReplicatedDictionary:
    """One replica of ``replicas``."""

    def __init__(self, replicas: int, address: Address, send: Callable[[bytes], None]) -> None:
        """``address`` is this program's own; ``send`` multicasts a message to the group."""
        self.data: dict[str, str] = {}
        self.writable = False
        self._replicas = replicas
        self._address = address
        self._send = send
        self._version = (0, 0)
        """The ring in which this replica could write last, and the number of changes that it has applied."""
        self._ring = 0
        self._members: tuple[Address, ...] = ()
        self._states: dict[Address, tuple[tuple[int, int], dict[str, str]]] = {}
        self._numbers = count()
        self._waiting: dict[int, tuple[set[Address], Callable[[bool], None]]] = {}
        """This replica's own changes: who has confirmed each, and whom to tell."""

    def set(self, key: str, value: str, done: Callable[[bool], None]) -> None:
        """Set a key. ``done(True)``: every replica of a majority has it. ``done(False)``: it may be lost or not.

        Raises NoMajority: nothing was sent.
        """
        if not self.writable:
            raise NoMajority("this replica is not in a group with most of the others")
        number = next(self._numbers)
        self._waiting[number] = set(), done
        self._say({"set": [key, value], "number": number})

    def handle(self, event: Event) -> None:
        """Apply an event of the group. Events must come in order, and none may be left out."""
        match event:
            case TotemConfiguration(ring_sequence=ring):
                self._change_view(ring, self._members)
            case ConfigurationChange(members=members):
                self._change_view(self._ring, sorted((member.nodeid, member.pid) for member in members))
            case Deliver(nodeid=node_id, pid=pid, data=data):
                self._receive((node_id, pid), json.loads(data))

    def _say(self, message: dict[str, Any]) -> None:
        self._send(json.dumps(message).encode())

    def _view(self) -> list[Any]:
        return [self._ring, [list(member) for member in self._members]]

    def _change_view(self, ring: int, members: Sequence[Address]) -> None:
        """Stop writing, and show the others what this replica has."""
        self._ring, self._members = ring, tuple(members)
        self.writable = False
        self._states.clear()
        waiting, self._waiting = self._waiting, {}
        for _, done in waiting.values():
            done(False)
        self._say({"view": self._view(), "version": self._version, "data": self.data})

    def _receive(self, sender: Address, message: dict[str, Any]) -> None:
        match message:
            case {"view": view, "version": [ring, changes], "data": data}:
                if view == self._view() and not self.writable:
                    self._states[sender] = (ring, changes), data
                    self._catch_up()
            case {"set": [key, value], "number": number} if self.writable:
                self.data[key] = value
                self._version = self._version[0], self._version[1] + 1
                self._say({"has": [*sender, number], "in": self._view()})
            case {"has": [node_id, pid, number], "in": view} if view == self._view():
                if (node_id, pid) == self._address and number in self._waiting:
                    self._confirm(number, sender)

    def _catch_up(self) -> None:
        """When all members have shown their state, and they are a majority: take over the newest one."""
        if len(self._states) == len(self._members) and 2 * len(self._members) > self._replicas:
            (_, changes), data = max(self._states.values(), key=lambda state: state[0])
            self.data = dict(data)
            self._version = self._ring, changes
            self.writable = True

    def _confirm(self, number: int, by: Address) -> None:
        confirmed, done = self._waiting[number]
        confirmed.add(by)
        if confirmed == set(self._members):
            del self._waiting[number]
            done(True)
