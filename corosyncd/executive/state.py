"""What the parts of the executive share."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from corosyncd.executive.actions import Action
from corosyncd.executive.engine_state import EngineState
from corosyncd.log.api import make_logger
from corosyncd.totem.events import NO_RING, Group, Queue, RingId


class RingPort(Protocol):
    """What the executive needs of ``corosyncd.totem.ring.Ring``."""

    token_delay: float

    @property
    def delivered(self) -> int:
        """The place in the ring's order up to which messages were delivered."""

    def confirmed(self, place: int, *, everywhere: bool) -> bool:
        """Whether it is proved that members have sent all up to a place, or, with ``everywhere``, that all members have it."""

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = Queue.NORMAL, tag: int = 0) -> None:
        """Queue messages for the ring."""

    def withdraw(self, tag: int) -> int:
        """Drop queued messages of a tag."""

    def queued_bytes(self, tag: int) -> int:
        """Bytes of a tag that wait in the NORMAL queue."""

    def synchronization_complete(self) -> None:
        """Back to the NORMAL queue."""

    def force_gather(self, now: float) -> None:
        """Form the ring anew with unchanged members."""

    def blame(self, nodes: Sequence[int], now: float) -> None:
        """Count a fault of members that hold up a synchronisation."""

    def set_majority(self, votes: Mapping[int, int], needed: int, now: float) -> None:
        """Tell the quarantine which nodes quorum can do without."""

    def release(self, node: int, now: float) -> None:
        """Release a node from quarantine."""

    def leave(self, now: float) -> None:
        """Say farewell."""


class ExecutiveState:
    """The ring, the engines, the time of the present step, and the actions that it has led to."""

    def __init__(self, ring: RingPort, engines: Iterable[EngineState]) -> None:
        """``engines`` are in the order of loading."""
        self.ring = ring
        self.ring_id: RingId = NO_RING
        self.engines = {engine.name: engine for engine in engines}
        self.now = 0.0
        self.actions: list[Action] = []
        self.logger = make_logger(self.act)

    def running(self) -> list[EngineState]:
        """The engines that take part."""
        return [engine for engine in self.engines.values() if engine.running]

    def listening(self) -> list[EngineState]:
        """The engines that follow the map: also those that have said HELLO and are not ready."""
        return [engine for engine in self.engines.values() if engine.listening]

    def has_absent_engine(self) -> bool:
        """Whether a synchronised engine is away: then this node sends no barrier."""
        return any(engine.synchronised and not engine.running for engine in self.engines.values())

    def act(self, action: Action) -> None:
        """Queue one action for the driver."""
        self.actions.append(action)
