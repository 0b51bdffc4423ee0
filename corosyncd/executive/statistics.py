"""The statistics map: every process's counters, at most 100 ms old.

The map is kept in parts, each with its own age, so that a read refreshes only the parts that it covers. Every reply is assembled
from the same parts, and a part is only ever replaced by a newer one. Hence no counter runs backwards from one reply to the next.

The main process's parts are read directly. The engines' counters form one part, which is requested by message. For a read of one
of its keys, the engines send just that connection and their totals, and the rest of the part counts as too old.

Names and types are in docs/protocol/client-api.md §2.5, and in docs/reference/statistics.md for keys that upstream lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from math import inf
from typing import NamedTuple

from corosyncd.executive.engine_state import EngineState
from corosyncd.icmap.values import Value, uint64
from corosyncd.link.messages import WITH_SIBLINGS, ConnectionChanged, RequestStatistics, Statistics

SNAPSHOT_AGE = 0.1
"""Seconds for which a part is reused."""
WAITING_LIMIT = 256
"""Maximum number of requests that wait for the engines. Further requests get their previous counters."""

CONNECTIONS_LIMIT = 65_536
"""Maximum number of connections per engine. An engine cannot open more file descriptors than this."""
_U64 = (1 << 64) - 1

Values = dict[str, Value]
"""Counters by their keys in the stats map."""
Parts = Mapping[str, Callable[[], Values]]
"""The function that reads each part, by the prefix that its keys share."""
_OF_SERVICE = "stats.ipcs.service"
_OF_ENGINES = ("stats.ipcs.", "stats.services.")


def _overlap(one: str, other: str) -> bool:
    """Return whether a key can start with both prefixes."""
    return one.startswith(other) or other.startswith(one)


class _Request(NamedTuple):
    engine: EngineState
    token: int
    prefix: str


class Snapshots:
    """Collects the counters on request, and caches each part briefly."""

    def __init__(self, engines: Callable[[], Iterable[EngineState]], own: Callable[[], Parts]) -> None:
        """``own`` returns the executive's own parts, which change with the nodelist."""
        self._engines = engines
        self._own = own
        self._own_parts: dict[str, tuple[float, Values]] = {}
        """The time and the result of the last read of each part."""
        self._of_engines: Values = {}
        self._collected_at = -inf
        self._token = 0
        self._asked_for = ""
        """The prefix of the collection in progress: a single key, or "" for all counters."""
        self._missing: set[str] = set()
        self._answers: Values = {}
        self._waiting: list[_Request] = []
        self._outdated = False
        """Whether the engines' counters have been invalidated since they were last requested."""
        self._later: list[_Request] = []
        """Requests that need newer or other counters than those being collected."""

    def request(self, engine: EngineState, token: int, prefix: str, now: float) -> None:
        """Reply with the parts that can have keys under ``prefix``, once any that are too old have been refreshed.

        A prefix that ends with WITH_SIBLINGS gets only those, so that the reply's cost does not grow with the part.
        """
        request = _Request(engine, token, prefix)
        wanted = prefix if prefix.endswith(WITH_SIBLINGS) else ""
        fresh = not wanted and not self._outdated and now - self._collected_at <= SNAPSHOT_AGE
        if fresh or not _concerns_engines(prefix) or len(self._waiting) + len(self._later) >= WAITING_LIMIT:
            self._reply(request, now, self._of_engines)
            return
        if self._waiting and (self._outdated or self._asked_for not in ("", wanted)):
            self._later.append(request)
            return
        self._waiting.append(request)
        if len(self._waiting) > 1:
            return
        self._token += 1
        self._outdated, self._collected_at = False, -inf
        self._asked_for, self._answers = wanted, {}
        self._missing = set()
        for other in self._engines():
            if (other.requests or other.functions) and _may_have(other, wanted):
                self._missing.add(other.name)
                other.send(RequestStatistics(self._token, wanted))
        self._finish_if_complete(now)

    def answer(self, engine: EngineState, token: int, values: Values, now: float) -> None:
        """Add an engine's counters to those being collected."""
        if token == self._token and engine.name in self._missing:
            self._answers.update(values)
            self._missing.discard(engine.name)
            self._finish_if_complete(now)

    def engine_gone(self, engine: EngineState, now: float) -> None:
        """Drop a dead engine's requests and stop waiting for its counters."""
        self._waiting = [request for request in self._waiting if request.engine is not engine]
        self._later = [request for request in self._later if request.engine is not engine]
        self._missing.discard(engine.name)
        self._finish_if_complete(now)
        if not self._waiting:
            self._serve_later(now)

    def waits_for(self, engine: EngineState) -> bool:
        """Return whether this engine's counters are awaited."""
        return engine.name in self._missing

    def forget(self) -> None:
        """Invalidate every part."""
        self._own_parts.clear()
        self.forget_engines()

    def forget_engines(self) -> None:
        """Invalidate the engines' counters."""
        self._outdated = True

    def _reply(self, request: _Request, now: float, of_engines: Values) -> None:
        values: Values = {}
        for part in self._parts(request.prefix, now, of_engines):
            values |= _siblings(request.prefix, part) if request.prefix.endswith(WITH_SIBLINGS) else part
        request.engine.send(Statistics(request.token, values))

    def _parts(self, wanted: str, now: float, of_engines: Values) -> list[Values]:
        """Return the parts that can have keys under ``wanted``. The executive's own are read again if they are too old."""
        parts = []
        for prefix, read in self._own().items():
            if _overlap(prefix, wanted):
                if prefix not in self._own_parts or now - self._own_parts[prefix][0] > SNAPSHOT_AGE:
                    self._own_parts[prefix] = now, read()
                parts.append(self._own_parts[prefix][1])
        if _concerns_engines(wanted):
            parts.append(of_engines)
        return parts

    def _finish_if_complete(self, now: float) -> None:
        if self._missing or not self._waiting:
            return
        values = self._answers
        for total in ("active", "closed"):
            shares = [values.pop(name).data for name in list(values) if name.endswith(f"\0{total}")]
            if not self._asked_for.startswith(_OF_SERVICE):  # Otherwise only one engine was asked.
                values[f"stats.ipcs.global.{total}"] = uint64(sum(int.from_bytes(share, "little") for share in shares) & _U64)
        waiting, self._waiting = self._waiting, []
        if self._asked_for:
            # Requests beyond WAITING_LIMIT get the part at any age.
            self._of_engines |= {name: value for name, value in values.items() if name in self._of_engines}
        else:
            self._of_engines, self._collected_at = values, now
        for request in waiting:
            self._reply(request, now, values)
        self._serve_later(now)

    def _serve_later(self, now: float) -> None:
        later, self._later = self._later, []
        for engine, token, prefix in later:
            self.request(engine, token, prefix, now)


def _siblings(key: str, values: Values) -> Values:
    """Return the values whose keys differ from this one only after the last dot."""
    parent = key.rpartition(".")[0]
    return {name: value for name, value in values.items() if name.rpartition(".")[0] == parent}


def _concerns_engines(prefix: str) -> bool:
    return any(_overlap(prefix, theirs) for theirs in _OF_ENGINES)


def _may_have(engine: EngineState, prefix: str) -> bool:
    """Return whether an engine can have keys under ``prefix``. A connection's keys name its service."""
    return not prefix.startswith(_OF_SERVICE) or _overlap(prefix, f"{_OF_SERVICE}{engine.service_id}.")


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
