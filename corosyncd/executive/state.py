"""State shared by the parts of the executive."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from corosyncd.executive.actions import Action
from corosyncd.executive.engine_state import EngineState
from corosyncd.log.api import make_logger
from corosyncd.totem.events import NO_RING, Group, Queue, RingId


class RingPort(Protocol):
    """The part of ``corosyncd.totem.ring.Ring`` that the executive uses."""

    token_delay: float

    @property
    def delivered(self) -> int:
        """The sequence number up to which messages have been delivered."""

    def confirmed(self, place: int, *, everywhere: bool) -> bool:
        """Return whether the frames up to sequence number ``place`` are proven to come from members.

        With ``everywhere``, also require that all members have received them.
        """

    def submit(self, group: Group, messages: Sequence[bytes], queue: Queue = Queue.NORMAL, tag: int = 0) -> None:
        """Queue messages for the ring."""

    def withdraw(self, tag: int) -> int:
        """Drop the queued messages that have this tag."""

    def queued_bytes(self, tag: int, queue: Queue = Queue.NORMAL) -> int:
        """Return the number of bytes with this tag in the NORMAL or SYNC queue."""

    def synchronization_complete(self) -> None:
        """Switch back to the NORMAL queue."""

    def force_gather(self, now: float) -> None:
        """Re-form the ring with the same members."""

    def set_majority(self, votes: Mapping[int, int], needed: int, now: float, fewest: int = 0, quorate: bool = False) -> None:
        """Supply the votes from which the ring determines which memberships can have quorum."""

    def release(self, node: int, now: float) -> None:
        """Release a node from quarantine."""

    def leave(self, now: float) -> None:
        """Announce that this node is leaving the ring."""


class ExecutiveState:
    """The ring, the engines, the time of the current step, and the pending actions."""

    def __init__(self, ring: RingPort, engines: Iterable[EngineState]) -> None:
        """``engines`` are in load order."""
        self.ring = ring
        self.ring_id: RingId = NO_RING
        self.engines = {engine.name: engine for engine in engines}
        self.now = 0.0
        self.actions: list[Action] = []
        self.logger = make_logger(self.act)

    def running(self) -> list[EngineState]:
        """Return the running engines."""
        return [engine for engine in self.engines.values() if engine.running]

    def listening(self) -> list[EngineState]:
        """Return the engines that receive key changes, including those that have sent HELLO but are not yet ready."""
        return [engine for engine in self.engines.values() if engine.listening]

    def has_absent_engine(self) -> bool:
        """Return whether an engine that takes part in synchronisation is down, in which case this node sends no barrier."""
        return any(engine.synchronised and not engine.running for engine in self.engines.values())

    def act(self, action: Action) -> None:
        """Queue one action for the driver."""
        self.actions.append(action)
