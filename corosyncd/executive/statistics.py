"""The statistics map: a snapshot of every process's counters, at most 100 ms old.

Names and types are in docs/protocol/client-api.md §2.5, and in docs/reference/statistics.md for keys that upstream lacks. The
engines' counters are requested by message; the main process's are read directly.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf

from corosyncd.executive.engine_state import EngineState
from corosyncd.icmap.values import Value, uint64
from corosyncd.link.messages import ConnectionChanged, RequestStatistics, Statistics

SNAPSHOT_AGE = 0.1
"""Seconds for which a snapshot is reused."""
WAITING_LIMIT = 256
"""Maximum number of requests that wait for a snapshot. Further requests get the previous snapshot."""

CONNECTIONS_LIMIT = 65_536
"""Maximum number of connections per engine. An engine cannot open more file descriptors than this."""
_U64 = (1 << 64) - 1

Values = dict[str, Value]
"""Counters by their keys in the stats map."""


class Snapshots:
    """Collects the counters on request, and caches the result briefly."""

    def __init__(self, engines: Callable[[], Iterable[EngineState]], own: Callable[[], Values]) -> None:
        """``own`` returns the executive's own counters."""
        self._engines = engines
        self._own = own
        self._values: Values = {}
        self._taken_at = -inf
        self._token = 0
        self._missing: set[str] = set()
        self._parts: Values = {}
        self._waiting: list[tuple[EngineState, int]] = []
        self._outdated = False
        """Whether ``forget`` has been called since the last snapshot was started."""
        self._later: list[tuple[EngineState, int]] = []
        """Requests that need a newer snapshot than the one being collected."""

    def request(self, engine: EngineState, token: int, now: float) -> None:
        """Reply to an engine's request from the cache, or queue it for a new snapshot."""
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
        self._finish_if_complete(now)

    def answer(self, engine: EngineState, token: int, values: Values, now: float) -> None:
        """Add an engine's counters to the snapshot being collected."""
        if token == self._token and engine.name in self._missing:
            self._parts.update(values)
            self._missing.discard(engine.name)
            self._finish_if_complete(now)

    def engine_gone(self, engine: EngineState, now: float) -> None:
        """Drop a dead engine's requests and stop waiting for its counters."""
        self._waiting = [(other, token) for other, token in self._waiting if other is not engine]
        self._later = [(other, token) for other, token in self._later if other is not engine]
        self._missing.discard(engine.name)
        self._finish_if_complete(now)
        if not self._waiting:
            self._serve_later(now)

    def waits_for(self, engine: EngineState) -> bool:
        """Return whether the snapshot being collected awaits this engine's counters."""
        return engine.name in self._missing

    def forget(self) -> None:
        """Invalidate the cached snapshot."""
        self._outdated = True

    def _finish_if_complete(self, now: float) -> None:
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
    """Tracks the clients of all local engines, and notifies the cmap engine as each connects or disconnects."""

    def __init__(self, observer: Callable[[], EngineState | None]) -> None:
        """``observer`` returns the engine to notify, or None if it is absent."""
        self._observer = observer
        self._open: dict[str, dict[str, Values]] = {}
        """The initial statistics of each open connection, by engine name and by the connection's key prefix."""

    def changed(self, engine: EngineState, added: bool, values: Values) -> None:
        """Record that a connection was opened or closed. Raises ValueError if it has no keys."""
        if not values:
            raise ValueError("a connection was reported without keys")
        connection = next(iter(values)).rpartition(".")[0]
        known = self._open.setdefault(engine.name, {})
        if added:
            if len(known) >= CONNECTIONS_LIMIT:
                raise ValueError(f"more than {CONNECTIONS_LIMIT} connections")
            known[connection] = values
        else:
            known.pop(connection, None)
        self._notify(added, values)

    def engine_gone(self, engine: EngineState) -> None:
        """Report all connections of a dead engine as closed."""
        for values in self._open.pop(engine.name, {}).values():
            self._notify(False, values)

    def _notify(self, added: bool, values: Values) -> None:
        observer = self._observer()
        if observer is not None and observer.running:
            observer.send(ConnectionChanged(added, values))
