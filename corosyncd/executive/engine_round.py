"""A round in this node: what ``Sync`` asks of the engines. See docs/internals/architecture.md "A round of synchronisation"."""

from __future__ import annotations

from corosyncd.executive.actions import Ready
from corosyncd.executive.engine_state import BARRIER_TAG, SYNC_TAG, EngineState
from corosyncd.executive.router import Router
from corosyncd.executive.state import ExecutiveState
from corosyncd.executive.sync import OverdueRound, Phase, Sync
from corosyncd.link.messages import ConfigurationChanged, SyncAbort, SyncActivate, SyncComplete, SyncProcess
from corosyncd.totem.events import Configuration, Group, Queue, RingId


class EngineRound:
    """The ``Port`` of ``sync``, and the admission of clients' requests around a round."""

    def __init__(self, state: ExecutiveState, router: Router, token_timeout: float) -> None:
        """``token_timeout`` in seconds; see ``OverdueRound``."""
        self._state = state
        self._router = router
        self.sync = Sync(self)
        self.overdue = OverdueRound(self.sync, token_timeout, state.logger)
        self.has_served = False
        """Whether a round was ever completed: since then clients connect."""
        self.reform = False
        """An engine died whose data went out in this round: the ring is to be formed once more after the next one."""
        self._transitional: tuple[int, ...] = ()
        """The members that have come from the same old ring as this node."""
        self._opening: set[str] = set()
        """Engines that have not yet said that they admit requests again."""

    def abandon(self, transitional: tuple[int, ...]) -> None:
        """A transitional configuration ends the open round.

        Its unsent messages are dropped. The ring has dropped those that it had when the configuration was installed; the last
        deliveries before it may have produced more.
        """
        self._state.ring.withdraw(BARRIER_TAG)
        for service in self._router.services:
            self._state.ring.withdraw(SYNC_TAG + service)
        self.sync.abandon()
        self._transitional = transitional

    def start(self, change: Configuration) -> None:
        """A regular configuration begins a round."""
        local = [engine.service_id for engine in self._state.engines.values() if engine.synchronised]
        self.sync.start(change.members, change.ring_id, local)

    def tell_configuration(self, engine: EngineState) -> None:
        """The configuration of the present round; an engine that serves clients owes ``AdmissionClosed``."""
        engine.send(ConfigurationChanged(self._transitional, self.sync.members))
        if engine.admits_clients:
            engine.expect_reply(self._state.now)

    def admission_closed(self, engine: EngineState, ring_id: RingId) -> None:
        """An engine admits no more requests. After the last one, SERVICE_BUILD goes out."""
        state = self._state
        engine.admission_ring = ring_id
        engine.made_progress(state.now)
        waited_for = (other for other in state.running() if other.admits_clients)
        if not state.has_absent_engine() and all(other.admission_ring == ring_id for other in waited_for):
            self.sync.admission_closed(ring_id)

    def admission_opened(self, engine: EngineState) -> None:
        """An engine serves clients, or has died. After the last one, notify the init system."""
        if engine.name in self._opening:
            self._opening.discard(engine.name)
            if not self._opening:
                self._state.act(Ready())

    def waits_for(self, engine: EngineState) -> bool:
        """Whether the round, or its end, cannot go on before this engine has answered."""
        closing = self.sync.phase is Phase.CLOSING_ADMISSION and engine.admits_clients
        return (
            (closing and engine.admission_ring != self._state.ring_id)
            or engine.name in self._opening
            or self.sync.waits_for(engine.service_id)
        )

    # What ``sync`` asks for.

    def send_sync(self, message: bytes) -> None:
        self._state.ring.submit(Group.SYNC, [message], Queue.SYNC, tag=BARRIER_TAG)

    def close_admission(self) -> bool:
        waiting = False
        for engine in self._state.running():
            self.tell_configuration(engine)
            waiting |= engine.admits_clients
        return not waiting and not self._state.has_absent_engine()

    def step(self, service: int) -> bool:
        engine = self._router.services.get(service)
        if engine is None or not engine.synchronised:
            return False
        if engine.running:
            engine.send(SyncProcess())
        return True

    def activate(self, service: int) -> bool:
        engine = self._router.services.get(service)
        if engine is None or not engine.synchronised or not engine.running:
            return False
        self._router.flush(self._state.now)
        engine.send(SyncActivate())
        engine.expect_reply(self._state.now)
        return True

    def abort(self) -> None:
        for engine in self._state.running():
            if engine.synchronised:
                engine.send(SyncAbort())

    def round_ended(self) -> None:
        """What comes behind the last barrier waits until this node's engines have activated: no client is told a message of the
        new ring by one engine while another still tells of the old one.
        """
        self._router.hold()
        self._state.ring.synchronization_complete()

    def complete(self) -> None:
        state = self._state
        self._opening = {engine.name for engine in state.running() if engine.admits_clients}
        for engine in state.running():
            engine.send(SyncComplete())
        self._router.release(state.now)
        self.has_served = True
        state.logger.notice("sync_completed", ring=str(state.ring_id))
        self.overdue.complete()
        if self.reform:
            self.reform = False
            state.logger.notice("sync_interrupted")
            state.ring.force_gather(state.now)
