"""The synchronisation round: every service in turn, a barrier of all members behind each.

Source: docs/protocol/services.md §2.2, docs/internals/architecture.md "A round of synchronisation". A member that owes a barrier
holds the whole ring, so every barrier is answered, also for services that this node lacks. Upstream waits for ever; here
``OverdueRound`` ends the wait.

A round at one node::

    regular configuration -> stop admitting requests -> SERVICE_BUILD from all -> for each service id, ascending:
        step (the engine hands over its data) -> BARRIER from all -> activate
    -> complete

What arrives is counted when it is delivered, not when this node's engines have caught up: the barrier that completes the
last step ends the round for the ring's queues at that very place of the total order, on every node alike.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from typing import Final, Protocol

from corosyncd.executive import sync_wire
from corosyncd.log.api import Logger
from corosyncd.totem.events import NO_RING, RingId

REFORM_FACTOR: Final = 10
"""Token timeouts that a round waits for silent members; then the ring is formed anew. A service may rightly
need long for its data, so the next rounds get twice as long each."""


class Phase(Enum):
    """Where this node stands in the round."""

    WAITING = auto()
    """No regular configuration yet, or the round was aborted."""
    CLOSING_ADMISSION = auto()
    """Engines stop admitting client requests; SERVICE_BUILD goes out after the last answer."""
    BUILDING = auto()
    """Waiting for every member's SERVICE_BUILD."""
    STEPPING = auto()
    """The local engine of the present service sends its data; this node's barrier follows."""
    BARRIER = auto()
    """This node's barrier is sent; those of other members are missing."""
    ACTIVATING = auto()
    """All barriers of all steps are here; local engines have yet to apply theirs."""
    COMPLETE = auto()
    """No round is open."""


class Port(Protocol):
    """The actions of a round on the engines and the ring."""

    def send_sync(self, message: bytes) -> None:
        """Multicast to group ``sync`` on the queue of the round."""

    def close_admission(self) -> bool:
        """Ask every engine to stop admitting requests; True when nothing has to be waited for."""

    def step(self, service: int) -> bool:
        """Ask the local engine for its sync data; False when this node lacks the service."""

    def activate(self, service: int) -> bool:
        """Ask the local engine to apply the step; False when this node lacks the service."""

    def abort(self) -> None:
        """The round is void: every engine forgets its data."""

    def round_ended(self) -> None:
        """The last barrier of the round was delivered: the ring's queues go back to normal, here in the order."""

    def complete(self) -> None:
        """Every local engine has activated: admission opens."""


class Sync:
    """The state of this node's synchronisation; ``in_process`` is what holds clients back."""

    def __init__(self, port: Port) -> None:
        """In process from the start: nobody is served before the first round is complete."""
        self._port = port
        self.queue_open = True
        """Whether the ring serves the queue of the round: until the last barrier, even if engines here have still to activate."""
        self.phase = Phase.WAITING
        self.ring_id: RingId = NO_RING
        self.members: tuple[int, ...] = ()
        self._local: list[int] = []
        self._services: list[int] = []
        self._index = 0
        self._waiting: set[int] = set()
        self._barriers: set[int] = set()
        self._activating: list[int] = []

    @property
    def in_process(self) -> bool:
        """Whether a round is open, or has to begin."""
        return self.phase is not Phase.COMPLETE

    @property
    def service(self) -> int | None:
        """The service whose step is open at this node, None outside of steps."""
        if self.phase in (Phase.STEPPING, Phase.BARRIER) and self._index < len(self._services):
            return self._services[self._index]
        return None

    def owing(self) -> tuple[int, ...]:
        """The other members that the round waits for: they owe their list of services, or a barrier."""
        if self.phase is Phase.BUILDING:
            return tuple(sorted(self._waiting))
        if self.phase is Phase.BARRIER:
            return tuple(node for node in self.members if node not in self._barriers)
        return ()

    def start(self, members: tuple[int, ...], ring_id: RingId, local: Iterable[int]) -> None:
        """A regular configuration was installed, behind its transitional one; ``local`` are this node's synchronised services."""
        self.queue_open = True
        self.ring_id = ring_id
        self.members = members
        self._services = self._local = sorted(local)
        self._index = 0
        self._waiting = set(members)
        self._barriers = set()
        self._activating = []
        self.phase = Phase.CLOSING_ADMISSION
        if self._port.close_admission():
            self.admission_closed(ring_id)

    def abandon(self) -> None:
        """A transitional configuration was installed: the open round can never be completed."""
        if self.phase not in (Phase.WAITING, Phase.COMPLETE):
            self._port.abort()
        self.phase = Phase.WAITING
        self.ring_id = NO_RING

    def admission_closed(self, ring_id: RingId) -> None:
        """The last engine has stopped admitting requests for that ring: announce this node's services."""
        if self.phase is Phase.CLOSING_ADMISSION and ring_id == self.ring_id:
            self.phase = Phase.BUILDING
            self._port.send_sync(sync_wire.encode_service_build(ring_id, self._local))

    def deliver(self, source: int, message: bytes) -> None:
        """A message of group ``sync``, in total order; raises ValueError when it is malformed."""
        decoded = sync_wire.decode(message)
        if decoded.ring_id != self.ring_id or self.phase is Phase.WAITING or source not in self.members:
            return
        if isinstance(decoded, sync_wire.ServiceBuild):
            self._service_build(source, decoded.services)
        else:
            self._barrier(source)

    def step_done(self, service: int, ring_id: RingId) -> None:
        """The local engine has handed over all its data of the step: our barrier may follow it."""
        if self.phase is Phase.STEPPING and ring_id == self.ring_id and service == self.service:
            self._send_barrier()

    def activated(self, service: int, ring_id: RingId) -> None:
        """The local engine has applied a step."""
        if ring_id == self.ring_id and service in self._activating:
            self._activating.remove(service)
            self._complete_when_activated()

    def waits_for(self, service: int) -> bool:
        """Whether the round waits for the local engine: for its data, or its activation."""
        return (self.phase is Phase.STEPPING and service == self.service) or service in self._activating

    def _service_build(self, source: int, services: tuple[int, ...]) -> None:
        if self.phase not in (Phase.CLOSING_ADMISSION, Phase.BUILDING):
            return
        self._services = sorted(set(self._services) | set(services))
        self._waiting.discard(source)
        if not self._waiting:
            if self._services:
                self._enter_step()
            else:
                self._end_round()

    def _barrier(self, source: int) -> None:
        self._barriers.add(source)
        if len(self._barriers) < len(self.members) or self.phase is not Phase.BARRIER:
            return
        service = self._services[self._index]
        self._index += 1
        self._barriers = set()
        if self._port.activate(service):
            self._activating.append(service)
        if self._index == len(self._services):
            self._end_round()
        else:
            # At once, though this step is not applied yet: what other nodes send in the next one may follow right behind this
            # barrier, and the next engine has to send its own data before it receives them.
            self._enter_step()

    def _end_round(self) -> None:
        self.phase = Phase.ACTIVATING
        self.queue_open = False
        self._port.round_ended()
        self._complete_when_activated()

    def _complete_when_activated(self) -> None:
        if self.phase is Phase.ACTIVATING and not self._activating:
            self.phase = Phase.COMPLETE
            self._port.complete()

    def _enter_step(self) -> None:
        self.phase = Phase.STEPPING
        if not self._port.step(self._services[self._index]):
            self._send_barrier()

    def _send_barrier(self) -> None:
        self.phase = Phase.BARRIER
        self._port.send_sync(sync_wire.encode_barrier(self.ring_id))


class OverdueRound:
    """Detects a round that waits for silent members: a forged frame took a message's place, or an engine hangs there."""

    def __init__(self, sync: Sync, token_timeout: float, log: Logger) -> None:
        self._log = log
        self._sync = sync
        self._token_timeout = token_timeout
        self._patience = REFORM_FACTOR * token_timeout
        self._waits: tuple[RingId, int | None, tuple[int, ...]] = (NO_RING, None, ())
        self._since = 0.0
        self._told = False

    def complete(self) -> None:
        """A round was completed: the next one gets the usual time."""
        self._patience = REFORM_FACTOR * self._token_timeout

    def set_token_timeout(self, seconds: float) -> None:
        """Scale the deadline to a new token timeout."""
        self._patience *= seconds / self._token_timeout
        self._token_timeout = seconds

    def extend(self, seconds: float) -> None:
        """Extend the deadline by a pause of this process."""
        self._since += seconds

    def check(self, now: float, may_reform: bool = True) -> bool:
        """Log a warning if the round is overdue, and return whether to re-form the ring."""
        sync = self._sync
        waits = (sync.ring_id, sync.service, sync.owing())
        if waits != self._waits or not waits[2]:
            self._waits, self._since, self._told = waits, now, False
            return False
        seconds = now - self._since
        reform = may_reform and seconds >= self._patience
        if not reform and (self._told or seconds < self._token_timeout):
            return False
        self._told = True
        what = "the list of services" if waits[1] is None else f"the barrier of service {waits[1]}"
        self._log.warning("sync_overdue", nodes=waits[2], step=what, seconds=seconds, reforming=reform)
        if reform:
            self._patience *= 2
            self._since = now
        return reform
