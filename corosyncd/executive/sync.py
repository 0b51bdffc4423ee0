"""The synchronisation round: each service takes its turn, followed by a barrier across all members.

Source: docs/protocol/services.md §2.2, docs/internals/architecture.md "A round of synchronisation". A missing barrier blocks the
whole ring, so this node sends one even for services that it lacks. As upstream, a round has no timeout.

A round at one node::

    regular configuration -> stop admitting requests -> SERVICE_BUILD from all -> for each service id, ascending:
        step (the engine hands over its data) -> BARRIER from all -> activate
    -> complete

As upstream, a node sends a barrier only after it has activated the previous service. Clients therefore get the services' events
in the order of the services, although the engines are separate processes.

Sync messages take effect when they are delivered, not when the local engines have caught up. The last barrier therefore switches
the ring's queues at the same position in the total order on every node.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from typing import Protocol

from corosyncd.executive import sync_wire
from corosyncd.log.api import Logger
from corosyncd.totem.events import NO_RING, RingId


class Phase(Enum):
    """This node's progress through the round."""

    WAITING = auto()
    """No regular configuration yet, or the round was aborted."""
    CLOSING_ADMISSION = auto()
    """The engines are closing admission. SERVICE_BUILD is sent after the last reply."""
    BUILDING = auto()
    """Waiting for every member's SERVICE_BUILD."""
    STEPPING = auto()
    """The current service's local engine is sending its data. This node's barrier follows."""
    STEPPED = auto()
    """The data has been sent, but the barrier waits for the previous service's local activation."""
    BARRIER = auto()
    """This node has sent its barrier and is waiting for those of the other members."""
    ACTIVATING = auto()
    """All barriers have been delivered, but the last local engine has yet to apply its step."""
    COMPLETE = auto()
    """No round is in progress."""


class Port(Protocol):
    """The actions of a round on the engines and the ring."""

    def send_sync(self, message: bytes) -> None:
        """Multicast a message to the group ``sync`` through the SYNC queue."""

    def close_admission(self) -> bool:
        """Ask every engine to stop admitting requests. Return True if there is no reply to wait for."""

    def step(self, service: int) -> bool:
        """Ask the local engine for its sync data. Return False if this node lacks the service."""

    def activate(self, service: int) -> bool:
        """Ask the local engine to apply the step. Return False if this node lacks the service."""

    def abort(self) -> None:
        """Make every engine discard its data for the aborted round."""

    def round_ended(self) -> None:
        """Switch the ring back to its normal queue, at the position of the round's last barrier."""

    def complete(self) -> None:
        """Reopen admission, now that every local engine has activated."""


class Sync:
    """This node's synchronisation state. Client requests are held back while ``in_process`` is true."""

    def __init__(self, port: Port) -> None:
        """Start with ``in_process`` set, so that no client is served before the first round completes."""
        self._port = port
        self.phase = Phase.WAITING
        self.ring_id: RingId = NO_RING
        self.members: tuple[int, ...] = ()
        self._local: list[int] = []
        self._services: list[int] = []
        self._index = 0
        self._waiting: set[int] = set()
        self._barriers: set[int] = set()
        self._activating: int | None = None

    @property
    def in_process(self) -> bool:
        """Whether a round is in progress or still has to start."""
        return self.phase is not Phase.COMPLETE

    @property
    def queue_in_use(self) -> bool:
        """Whether the ring sends from the SYNC queue. This ends at the last barrier, even if engines have yet to activate."""
        return self.phase not in (Phase.ACTIVATING, Phase.COMPLETE)

    @property
    def queue_closed(self) -> bool:
        """Whether this node has queued its last message of the round, and waits for those of the other members.

        Nothing may follow that message. It would stay queued until the next ring, or be sent after the receivers have switched
        assembly sets, where it would break a partly sent NORMAL message.
        """
        if self.phase is Phase.BUILDING:
            return not self._services
        return self.phase is Phase.BARRIER and self._index + 1 == len(self._services)

    @property
    def awaits_barriers(self) -> bool:
        """Whether this node has finished its part of a step, so that no local engine can contribute to it any more."""
        return self.phase is Phase.BARRIER

    @property
    def service(self) -> int | None:
        """The service whose step is in progress on this node, or None."""
        if self.phase in (Phase.STEPPING, Phase.STEPPED, Phase.BARRIER) and self._index < len(self._services):
            return self._services[self._index]
        return None

    def owing(self) -> tuple[int, ...]:
        """Return the members whose service list or barrier is still missing."""
        if self.phase is Phase.BUILDING:
            return tuple(sorted(self._waiting))
        if self.phase is Phase.BARRIER:
            return tuple(node for node in self.members if node not in self._barriers)
        return ()

    def start(self, members: tuple[int, ...], ring_id: RingId, local: Iterable[int]) -> None:
        """Start a round for a regular configuration. ``local`` lists this node's synchronised services."""
        self.ring_id = ring_id
        self.members = members
        self._services = self._local = sorted(local)
        self._index = 0
        self._waiting = set(members)
        self._barriers = set()
        self._activating = None
        self.phase = Phase.CLOSING_ADMISSION
        if self._port.close_admission():
            self.admission_closed(ring_id)

    def abandon(self) -> None:
        """Abort the current round, which cannot complete after a transitional configuration."""
        if self.phase not in (Phase.WAITING, Phase.COMPLETE):
            self._port.abort()
        self.phase = Phase.WAITING
        self.ring_id = NO_RING

    def admission_closed(self, ring_id: RingId) -> None:
        """Announce this node's services, now that all engines have stopped admitting requests for this ring."""
        if self.phase is Phase.CLOSING_ADMISSION and ring_id == self.ring_id:
            self.phase = Phase.BUILDING
            self._port.send_sync(sync_wire.encode_service_build(ring_id, self._local))

    def deliver(self, source: int, message: bytes) -> None:
        """Handle a delivered message of the group ``sync``. Raises ValueError if it is malformed."""
        decoded = sync_wire.decode(message)
        if decoded.ring_id != self.ring_id or self.phase is Phase.WAITING or source not in self.members:
            return
        if isinstance(decoded, sync_wire.ServiceBuild):
            self._service_build(source, decoded.services)
        else:
            self._barrier(source)

    def step_done(self, service: int, ring_id: RingId) -> None:
        """Record that the local engine has submitted all its data for the step."""
        if self.phase is Phase.STEPPING and ring_id == self.ring_id and service == self.service:
            self.phase = Phase.STEPPED
            self._continue_when_activated()

    def activated(self, service: int, ring_id: RingId) -> None:
        """Record that the local engine has applied a step."""
        if ring_id == self.ring_id and service == self._activating:
            self._activating = None
            self._continue_when_activated()

    def waits_for(self, service: int) -> bool:
        """Return whether the round is waiting for the local engine's data or activation."""
        return (self.phase is Phase.STEPPING and service == self.service) or service == self._activating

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
            self._activating = service
        if self._index == len(self._services):
            self._end_round()
        else:
            # The next step cannot wait for the activation: other nodes' data may directly follow this barrier, and the next
            # engine must send its own data before it receives theirs.
            self._enter_step()

    def _end_round(self) -> None:
        self.phase = Phase.ACTIVATING
        self._port.round_ended()
        self._continue_when_activated()

    def _enter_step(self) -> None:
        self.phase = Phase.STEPPING
        if not self._port.step(self._services[self._index]):
            self.phase = Phase.STEPPED
            self._continue_when_activated()

    def _continue_when_activated(self) -> None:
        if self._activating is not None:
            return
        if self.phase is Phase.STEPPED:
            self.phase = Phase.BARRIER
            self._port.send_sync(sync_wire.encode_barrier(self.ring_id))
        elif self.phase is Phase.ACTIVATING:
            self.phase = Phase.COMPLETE
            self._port.complete()


class OverdueRound:
    """Names the members that hold up a round for a token timeout, as when a remote engine or corosync-qdevice hangs.

    Re-forming the ring would not help: it restarts the wait for a quorum device, on which sbd's timeouts are based.
    """

    def __init__(self, sync: Sync, token_timeout: float, log: Logger) -> None:
        self.token_timeout = token_timeout
        self._log = log
        self._sync = sync
        self._waits: tuple[RingId, int | None, tuple[int, ...]] = (NO_RING, None, ())
        self._since = 0.0
        self._warned = False

    def extend(self, seconds: float) -> None:
        """Extend the deadline by the length of a pause of this process."""
        self._since += seconds

    def check(self, now: float) -> None:
        """Log one warning for each overdue step."""
        sync = self._sync
        waits = (sync.ring_id, sync.service, sync.owing())
        if waits != self._waits or not waits[2]:
            self._waits, self._since, self._warned = waits, now, False
        elif not self._warned and now - self._since >= self.token_timeout:
            self._warned = True
            what = "the list of services" if waits[1] is None else f"the barrier of service {waits[1]}"
            self._log.warning("sync_overdue", nodes=waits[2], step=what, seconds=now - self._since)
