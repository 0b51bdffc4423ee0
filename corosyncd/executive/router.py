"""Routes messages between the ring and the engines, batching them per engine and counting them per function.

A ring message's first word, little endian, is (service id << 16) | function (docs/protocol/services.md §1.1).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from corosyncd.engines.wire import HEADER_SIZE, MESSAGE_ID
from corosyncd.executive.engine_state import EngineState
from corosyncd.executive.hooks import Watcher
from corosyncd.icmap.values import Value, uint64
from corosyncd.link.messages import FUNCTION_MASK, RUN, RingMessage
from corosyncd.totem.messages import runs

_SERVICE_AT: Final[int] = MESSAGE_ID.offsets["service"]
_FUNCTION_AT: Final[int] = MESSAGE_ID.offsets["function"]
MINIMUM_MESSAGE: Final[int] = HEADER_SIZE
"""Bytes of the header (id, size) that every engine message begins with."""


def _service_and_function(body: bytes) -> tuple[int, int]:
    """Decode the message id byte by byte, which allocates no objects in a compiled build."""
    return body[_SERVICE_AT] | body[_SERVICE_AT + 1] << 8, body[_FUNCTION_AT] | body[_FUNCTION_AT + 1] << 8


class Router:
    """The table of services. ``dropped`` counts undeliverable messages by reason."""

    def __init__(
        self, withhold: Callable[[EngineState, list[RingMessage]], list[RingMessage]], watchers: Iterable[tuple[str, Watcher]]
    ) -> None:
        """``withhold`` keeps back the unconfirmed control messages of a batch and returns the rest."""
        self._withhold = withhold
        self.services: dict[int, EngineState] = {}
        reasons = ("short", "unknown_service", "unknown_function", "foreign_service", "malformed_sync")
        self.dropped: dict[str, int] = dict.fromkeys(reasons, 0)
        self.held_bytes = 0
        """Size of the messages that are held until ``release``."""
        self._batches: dict[EngineState, list[RingMessage]] = {}
        self._held: dict[EngineState, list[RingMessage]] = {}
        self._holding = False
        self.watchers: dict[str, list[Watcher]] = {}
        """By engine name: callbacks that see each message on delivery, before the engine does."""
        for name, watcher in watchers:
            self.watchers.setdefault(name, []).append(watcher)

    def add(self, source: int, body: bytes, mark: int = 0) -> None:
        """Add a delivered message to its engine's batch. For the flags in ``mark``, see ``link.messages.TRANSITIONAL``."""
        if len(body) < MINIMUM_MESSAGE:
            self.dropped["short"] += 1
            return
        service, function = _service_and_function(body)
        engine = self.services.get(service)
        if engine is None:
            self.dropped["unknown_service"] += 1
            return
        if function >= engine.functions:
            self.dropped["unknown_function"] += 1
            return
        engine.rx[function] += 1
        if mark and function not in engine.control_messages:
            function |= mark
        self._append(engine, source, function, body)

    def add_run(self, source: int, run: bytes) -> None:
        """Add a run of messages to its engine's batch. The run is split only if the executive must inspect its messages."""
        service, function = _service_and_function(runs.first_header(run))
        engine = self.services.get(service)
        if engine is None or function >= engine.functions or function in engine.control_messages or engine.name in self.watchers:
            for body in runs.split(run):
                self.add(source, body)
        else:
            engine.rx[function] += runs.count(run)
            self._append(engine, source, function | RUN, run)

    def _append(self, engine: EngineState, source: int, function: int, body: bytes) -> None:
        batch = self._batches.get(engine)
        if batch is None:
            self._batches[engine] = [(source, function, body)]
        else:
            batch.append((source, function, body))

    def statistics(self) -> dict[str, Value]:
        """Return the drop counters as keys of the stats map."""
        return {f"stats.services.dropped.{reason}": uint64(count) for reason, count in self.dropped.items()}

    def flush(self, now: float) -> None:
        """Pass the batches to their engines. Call this before sending an engine anything else."""
        batches = self._batches
        if not batches:
            return
        self._batches = {}
        if self.watchers:
            for engine, batch in batches.items():
                for watcher in self.watchers.get(engine.name, ()):
                    for source, function, body in batch:
                        watcher(source, function & FUNCTION_MASK, body)
        if self._holding:
            for engine, batch in batches.items():
                self._held.setdefault(engine, []).extend(batch)
                self.held_bytes += sum(len(message[2]) for message in batch)
            return
        for engine, batch in batches.items():
            self._deliver_or_withhold(engine, batch, now)

    def hold(self) -> None:
        """Hold back all further deliveries until ``release``."""
        self._holding = True

    def release(self, now: float) -> None:
        """Deliver the held messages. Idempotent."""
        self.flush(now)
        self._holding = False
        self.held_bytes = 0
        held, self._held = self._held, {}
        for engine, batch in held.items():
            self._deliver_or_withhold(engine, batch, now)

    def _deliver_or_withhold(self, engine: EngineState, batch: list[RingMessage], now: float) -> None:
        if engine.control_messages:
            batch = self._withhold(engine, batch)
        if batch:
            engine.deliver(batch, now)

    def outgoing(self, engine: EngineState, bodies: Sequence[bytes]) -> Sequence[bytes]:
        """Count an engine's multicasts, and return those that carry its own service id."""
        counters = engine.tx
        good = bodies
        for body in bodies:
            service, function = _service_and_function(body) if len(body) >= MINIMUM_MESSAGE else (-1, 0xFFFF)
            if service == engine.service_id and function < len(counters):
                counters[function] += 1
            else:
                self.dropped["foreign_service"] += 1
                good = [other for other in good if other is not body]
        return good
