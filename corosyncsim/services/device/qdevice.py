"""A model of corosync-qdevice, which is a client of the real votequorum engine.

Like the original it has one thread: while a poll is unanswered it sends no heartbeat, and qnetd drops it.
Source: qdevice-model-net.c, qdevice-net-cast-vote-timer.c and qdevice-net-algo-*.c of corosync-qdevice 3.0.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from coroipc.errors import LibraryError, MessageError, TryAgain
from coroipc.library import Sleep, call
from corosyncd.totem.events import NO_RING, RingId
from corosyncsim.record.journal import ClientJournal, Poll
from corosyncsim.services.device.connection import Kind, Message, QnetdConnection, Route, Vote
from corosyncsim.services.device.qnetd import ALGORITHMS, Qnetd
from corosyncsim.services.member import AGAIN
from corosyncsim.services.program import Park, ReadEvent, Script, with_retries
from corosyncsim.services.services import Services
from libvotequorum import messages as votequorum

NAME: Final = "Qdevice"
HEARTBEAT: Final = 0.8
"""The heartbeat interval and connect timeout, as a fraction of ``quorum.device.timeout``."""
POLL: Final = 0.5
"""The poll interval, as a fraction of ``quorum.device.timeout``."""
DELAY: Final = 0.005
"""One-way delay between a node and qnetd, in seconds."""
RESTART: Final = 0.5
"""Seconds between checks for clients that have exited."""


class QuorumDevice:
    """A simulated quorum device: qnetd, and a corosync-qdevice client on every node, which is restarted whenever it exits."""

    def __init__(self, services: Services) -> None:
        self.routes = {node_id: Route(services.kernel, DELAY) for node_id in services.programs}
        options = services.options
        self._services = services
        self._server = ALGORITHMS[options.device](services.kernel, tuple(self.routes), HEARTBEAT * options.device_timeout)
        self._clients: dict[int, Qdevice] = {}
        services.kernel.after(0.0, self._supervise)

    def _supervise(self) -> None:
        for node_id, route in self.routes.items():
            if node_id not in self._clients or self._clients[node_id].program.over:
                self._clients[node_id] = Qdevice(self._services, node_id, route, self._server)
        self._services.kernel.after(RESTART, self._supervise)

    def without_vote(self) -> list[str]:
        """Return one line for each node whose client is not casting its vote."""
        return [f"node {node_id} lacks the device's vote" for node_id, client in self._clients.items() if not client.casts_vote]


class Qdevice:
    """One process of corosync-qdevice."""

    def __init__(self, services: Services, node_id: int, route: Route, server: Qnetd) -> None:
        self._kernel = services.kernel
        self._options = services.options
        self._polls = services.journal.polls.setdefault(node_id, [])
        self._route = route
        self._server = server
        self._work: deque[Callable[[], object]] = deque()
        self._due: deque[bool] = deque()
        """For each pending poll, whether it casts the vote."""
        self._connection: QnetdConnection | None = None
        self._established = self._echo_pending = self._quorate = self._accepted = False
        self._vote = Vote.WAIT
        self._poll_timer = 0
        self._membership = Message(Kind.MEMBERSHIP)
        self.program = services.program(node_id, "votequorum", self._make, self._notified)

    @property
    def casts_vote(self) -> bool:
        """Whether this process is connected to qnetd, and the engine has accepted its vote."""
        return self._established and self._vote is Vote.ACK and self._accepted and not self.program.over

    # The event loop.

    def _make(self, _journal: ClientJournal) -> tuple[ReadEvent, Script]:
        return votequorum.decode_event, self._run()

    def _run(self) -> Script:
        try:
            yield from with_retries(lambda: call(votequorum.QdeviceRegisterRequest(NAME)), AGAIN)
            yield from call(votequorum.TrackstartRequest(0, votequorum.Track.CHANGES))
            self._post(self._connect)
            while True:
                if self.program.stalled_until > self._kernel.now:
                    yield Sleep(AGAIN)
                elif self._due:
                    yield from self._poll(self._due.popleft())
                elif self._work:
                    self._work.popleft()()
                else:
                    yield Park()
        except LibraryError:
            self._close()

    def _poll(self, cast: bool) -> Script:
        self._accepted = False
        asked = self._kernel.now
        self._polls.append(Poll(asked, cast))
        with suppress(TryAgain, MessageError):  # MessageError means that the ring has changed.
            yield from call(votequorum.QdevicePollRequest(NAME, cast, *self._membership.ring_id))
            self._polls[-1] = Poll(asked, cast, self._kernel.now)
            self._accepted = cast

    def _post(self, work: Callable[[], object]) -> None:
        if not self.program.over:
            self._work.append(work)
            self.program.unpark()

    def _after(self, share: float, work: Callable[[], object]) -> None:
        self._kernel.after(share * self._options.device_timeout, self._post, work)

    # Events from votequorum.

    def _notified(self, event: votequorum.Event) -> None:
        if isinstance(event, votequorum.NodeListNotification):
            ring_id = RingId(event.ring_nodeid, event.ring_sequence)
            self._post(lambda: self._ring_changed(Message(Kind.MEMBERSHIP, ring_id, frozenset(event.members))))
        elif isinstance(event, votequorum.QuorumNotification):
            self._post(lambda: self._quorum_changed(event.quorate))

    def _ring_changed(self, membership: Message) -> None:
        self._membership = membership
        if self._report(membership):
            self._set_vote(Vote.WAIT)

    def _quorum_changed(self, quorate: bool) -> None:
        self._quorate = quorate
        self._report(Message(Kind.QUORUM))

    def _report(self, message: Message) -> bool:
        """Report a change to qnetd, or withdraw the vote if disconnected. Return whether the connection is established."""
        if self._connection is not None and self._established:
            self._connection.to_server(message)
        elif self._vote is Vote.ACK:
            self._set_vote(Vote.NACK)
        return self._established

    def _set_vote(self, vote: Vote) -> None:
        was_waiting, self._vote = self._vote is Vote.WAIT, vote
        if vote is Vote.WAIT:
            self._poll_timer += 1
        elif was_waiting:
            self._poll_regularly(self._poll_timer)
        else:
            self._due.append(vote is Vote.ACK)

    def _poll_regularly(self, timer: int) -> None:
        if timer == self._poll_timer:
            self._due.append(self._vote is Vote.ACK)
            self._after(POLL, lambda: self._poll_regularly(timer))

    # The connection to qnetd.

    @property
    def _keeps_vote_alone(self) -> bool:
        return self._options.device == "lms" and self._options.wait_for_all and self._quorate

    def _connect(self) -> None:
        connection = self._connection = QnetdConnection(self.program.node_id, self._route, self._server.receive, self._arrived)
        connection.to_server(Message(Kind.INIT, self._membership.ring_id))
        self._echo_pending = False
        self._after(HEARTBEAT, lambda: self._heartbeat(connection))

    def _heartbeat(self, connection: QnetdConnection) -> None:
        if connection is not self._connection:
            return
        if not self._established or (self._echo_pending and not self._keeps_vote_alone):
            self._disconnect()
            return
        if not self._echo_pending:
            self._echo_pending = True
            connection.to_server(Message(Kind.ECHO))
        self._after(HEARTBEAT, lambda: self._heartbeat(connection))

    def _arrived(self, connection: QnetdConnection, message: Message) -> None:
        self._post(lambda: self._receive(connection, message))

    def _receive(self, connection: QnetdConnection, message: Message) -> None:
        if connection is not self._connection:
            return
        if message.kind is Kind.CLOSE:
            self._disconnect(refused=True)
        elif message.kind is Kind.ECHO:
            self._echo_pending = False
        elif message.kind is Kind.INIT:
            self._established = True
            self._ring_changed(self._membership)
            self._report(Message(Kind.QUORUM))
        else:
            if message.ring_id == self._membership.ring_id != NO_RING:
                self._set_vote(message.vote)
            if message.sequence:  # Confirm after the poll, so that the vote is withdrawn before qnetd reassigns it.
                self._work.appendleft(lambda: connection.to_server(Message(Kind.CONFIRM, sequence=message.sequence)))

    def _disconnect(self, *, refused: bool = False) -> None:
        pause = self._kernel.random.uniform(0.0, 0.9 * POLL) if self._established or refused else 0.0
        self._close()
        if not self._keeps_vote_alone:
            self._set_vote(Vote.NACK)
        self._after(pause, self._connect)

    def _close(self) -> None:
        if self._connection is not None:
            self._connection.to_server(Message(Kind.CLOSE))
        self._connection, self._established = None, False
