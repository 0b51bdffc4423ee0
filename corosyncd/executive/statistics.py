"""The statistics map: a snapshot of every process's counters, at most 100 ms old.

Names and types: docs/protocol/client-api.md §2.5, and docs/reference/statistics.md for those that upstream does not have. Engines
are asked for theirs; the core's are read in place.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf

from corosyncd.executive.engine_state import EngineState
from corosyncd.icmap.values import Value, uint64
from corosyncd.link.messages import ConnectionChanged, RequestStatistics, Statistics

SNAPSHOT_AGE = 0.1
"""Seconds that a snapshot may be given out again."""
WAITING_LIMIT = 256
"""Requesters that may wait for one snapshot; more are given the last one."""

CONNECTIONS_LIMIT = 65_536
"""Of one engine: it has no more descriptors."""
_U64 = (1 << 64) - 1

Values = dict[str, Value]
"""By their names in the stats map."""


class Snapshots:
    """Gathers the map when somebody asks and it is not fresh."""

    def __init__(self, engines: Callable[[], Iterable[EngineState]], own: Callable[[], Values]) -> None:
        """``own`` gives the executive's part."""
        self._engines = engines
        self._own = own
        self._values: Values = {}
        self._taken_at = -inf
        self._token = 0
        self._missing: set[str] = set()
        self._parts: Values = {}
        self._waiting: list[tuple[EngineState, int]] = []
        self._outdated = False
        """Whether ``forget`` was called since the last snapshot was begun."""
        self._later: list[tuple[EngineState, int]] = []
        """Requests that the snapshot under way is too old for."""

    def request(self, engine: EngineState, token: int, now: float) -> None:
        """An engine wants the map."""
        fresh = not self._outdated and now - self._taken_at <= SNAPSHOT_AGE
        if fresh or len(self._waiting) + len(self._later) >= WAITING_LIMIT:
            engine.send(Statistics(token, self._values))
            return
        if self._waiting and self._outdated:
            self._later.append((engine, token))
            return
        self._waiting.append((engine, token))
        if len(self._waiting) > 1:
            return
        self._token += 1
        self._outdated, self._taken_at = False, -inf
        self._parts = {}
        self._missing = set()
        for other in self._engines():
            if other.requests or other.functions:
                self._missing.add(other.name)
                other.send(RequestStatistics(self._token))
        self._finish_if_whole(now)

    def answer(self, engine: EngineState, token: int, values: Values, now: float) -> None:
        """An engine's counters."""
        if token == self._token and engine.name in self._missing:
            self._parts.update(values)
            self._missing.discard(engine.name)
            self._finish_if_whole(now)

    def engine_gone(self, engine: EngineState, now: float) -> None:
        """A dead engine has no counters and no wishes."""
        self._waiting = [(other, token) for other, token in self._waiting if other is not engine]
        self._later = [(other, token) for other, token in self._later if other is not engine]
        self._missing.discard(engine.name)
        self._finish_if_whole(now)
        if not self._waiting:
            self._serve_later(now)

    def waits_for(self, engine: EngineState) -> bool:
        """Whether a snapshot lacks this engine's counters."""
        return engine.name in self._missing

    def forget(self) -> None:
        """Answer the next request with a new snapshot."""
        self._outdated = True

    def _finish_if_whole(self, now: float) -> None:
        if self._missing or not self._waiting:
            return
        self._values = {**self._own(), **self._parts}
        active = {name.rsplit(".", 1)[0] for name in self._parts if name.startswith("stats.ipcs.service")}
        closed = sum(
            int.from_bytes(self._values.pop(name).data, "little") for name in list(self._values) if name.endswith("\0closed")
        )
        self._values["stats.ipcs.global.active"] = uint64(len(active))
        self._values["stats.ipcs.global.closed"] = uint64(closed & _U64)
        self._taken_at = now
        waiting, self._waiting = self._waiting, []
        for engine, token in waiting:
            engine.send(Statistics(token, self._values))
        self._serve_later(now)

    def _serve_later(self, now: float) -> None:
        later, self._later = self._later, []
        for engine, token in later:
            self.request(engine, token, now)


class Connections:
    """The programs that are connected to this node's engines: the map's service is told of each that comes or goes, at once."""

    def __init__(self, observer: Callable[[], EngineState | None]) -> None:
        """``observer`` is who is told, None while it is away."""
        self._observer = observer
        self._open: dict[str, dict[str, Values]] = {}
        """Engine to connection (its keys' common prefix) to what was told when it came."""

    def changed(self, engine: EngineState, added: bool, values: Values) -> None:
        """An engine has a connection more, or less. Raises ValueError for one without keys."""
        if not values:
            raise ValueError("a connection without keys")
        connection = next(iter(values)).rpartition(".")[0]
        known = self._open.setdefault(engine.name, {})
        if added:
            if len(known) >= CONNECTIONS_LIMIT:
                raise ValueError(f"more than {CONNECTIONS_LIMIT} connections")
            known[connection] = values
        else:
            known.pop(connection, None)
        self._tell(added, values)

    def engine_gone(self, engine: EngineState) -> None:
        """All its connections went with it."""
        for values in self._open.pop(engine.name, {}).values():
            self._tell(False, values)

    def _tell(self, added: bool, values: Values) -> None:
        observer = self._observer()
        if observer is not None and observer.running:
            observer.send(ConnectionChanged(added, values))
