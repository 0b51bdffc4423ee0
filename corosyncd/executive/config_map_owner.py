"""The owner of the configuration map, which applies every change and forwards it to the engines that track the key.

A client gets its reply once every other engine that tracks the key has confirmed the change (docs/internals/architecture.md "Who
owns the map").
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final

from coroipc.errors import Status
from corosyncd.executive.engine_state import EngineState
from corosyncd.icmap.changes import KeyChange, KeyOperation, Track
from corosyncd.icmap.config_map import ConfigMap
from corosyncd.icmap.values import NO_VALUE, Value
from corosyncd.link.messages import SNAPSHOT_CONTINUES, KeysChanged, KeysResult, ToEngine

SNAPSHOT_BYTES: Final = 256 * 1024
"""Bytes of names and values per snapshot message; well below an engine link's maximum frame size."""


class ConfigMapOwner:
    """Applies changes to the map in order, notifies the engines and tracks outstanding confirmations."""

    def __init__(
        self, config_map: ConfigMap, engines: Callable[[], Iterable[EngineState]], changed: Callable[[list[KeyChange]], None]
    ):
        """``changed`` is called with every applied change, because the executive acts on some keys itself."""
        self.config_map = config_map
        self._engines = engines
        self._changed = changed
        self._pending: dict[int, tuple[EngineState, ToEngine, set[str]]] = {}
        """The pending requests by confirmation number: the requesting engine, its reply, and the engines yet to confirm."""
        self._next_confirm = 1

    def publish(self, pairs: Iterable[tuple[str, Value]]) -> None:
        """Set keys on the daemon's own behalf, bypassing read-only rules and without waiting for confirmation."""
        self._notify_engines([self.config_map.set(name, value, client=False)[1] for name, value in pairs], 0)

    def remove(self, names: Iterable[str]) -> None:
        """Delete keys on the daemon's own behalf; absent ones are ignored."""
        self._notify_engines([self.config_map.delete(name, client=False)[1] for name in names], 0)

    def change(self, requester: EngineState, token: int | None, operations: Iterable[KeyOperation]) -> None:
        """Apply an engine's key operations. The engine gets a reply only if it supplied a token."""
        statuses: list[int] = []
        changes: list[KeyChange | None] = []
        for kind, name, value, step, client in operations:
            if kind == "set":
                status, change = self.config_map.set(name, value, client=client)
            elif kind == "delete":
                status, change = self.config_map.delete(name, client=client)
            elif kind == "adjust":
                status, change = self.config_map.adjust(name, step, client=client)
            else:
                status, change = Status.INVALID_PARAM, None
            statuses.append(int(status))
            changes.append(change)
        if token is None:
            self._notify_engines(changes, 0)
            return
        confirm = self._next_confirm
        self._next_confirm += 1
        self._pending[confirm] = requester, KeysResult(token, tuple(statuses)), self._notify_engines(changes, confirm, requester)
        self._answer(confirm)

    def reply_when_applied(self, requester: EngineState, reply: ToEngine, names: Collection[str]) -> None:
        """Send a reply once the other engines that track any of these keys have applied all changes so far."""
        confirm = self._next_confirm
        self._next_confirm += 1
        trackers = [engine for engine in self._engines() if engine is not requester and any(map(engine.tracks, names))]
        for engine in trackers:
            engine.send(KeysChanged(confirm, []))
        self._pending[confirm] = requester, reply, {engine.name for engine in trackers}
        self._answer(confirm)

    def confirmed(self, engine: EngineState, confirm: int) -> None:
        """Record that an engine has applied the changes with this confirmation number."""
        if confirm in self._pending:
            self._pending[confirm][2].discard(engine.name)
            self._answer(confirm)

    def _answer(self, confirm: int) -> None:
        requester, answer, waiting = self._pending[confirm]
        if not waiting:
            del self._pending[confirm]
            requester.send(answer)

    def waits_for(self, engine: EngineState) -> bool:
        """Return whether a pending change awaits this engine's confirmation."""
        return any(engine.name in waiting for _requester, _answer, waiting in self._pending.values())

    def engine_gone(self, engine: EngineState) -> None:
        """Drop a dead engine's own requests, and stop waiting for its confirmations."""
        for confirm, (requester, _answer, _waiting) in list(self._pending.items()):
            if requester is engine:
                del self._pending[confirm]
            else:
                self.confirmed(engine, confirm)

    def snapshot(self, engine: EngineState) -> None:
        """Send a newly started engine all keys under the prefixes that it tracks."""
        changes: list[KeyChange] = []
        size = 0
        for prefix in engine.tracked:
            for name, value in self.config_map.items(prefix):
                changes.append(KeyChange(Track.ADD, name, value, NO_VALUE))
                size += len(name) + len(value.data)
                if size > SNAPSHOT_BYTES:
                    engine.send(KeysChanged(SNAPSHOT_CONTINUES, changes))
                    changes, size = [], 0
        engine.send(KeysChanged(0, changes))

    def _notify_engines(self, outcomes: list[KeyChange | None], confirm: int, requester: EngineState | None = None) -> set[str]:
        """Notify the engines and return those that must confirm. The requester is exempt: its reply follows the changes."""
        changes = [change for change in outcomes if change is not None]
        waiting: set[str] = set()
        if not changes:
            return waiting
        for engine in self._engines():
            mine = [change for change in changes if engine.tracks(change.name)]
            if mine:
                asked = confirm if engine is not requester else 0
                engine.send(KeysChanged(asked, mine))
                if asked:
                    waiting.add(engine.name)
        self._changed(changes)
        return waiting
