"""A model of corosync-qnetd for one cluster, with the default tie-breakers: the active partition (ffsplit), then the lowest id.

Source: qnetd-algo-ffsplit.c, qnetd-algo-lms.c and qnetd-algo-utils.c of corosync-qdevice 3.0.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from corosyncd.totem.events import NO_RING, RingId
from corosyncsim.kernel import Kernel
from corosyncsim.services.device.connection import Kind, Message, QnetdConnection, Vote

DEAD_PEER: Final = 1.5
"""Heartbeat intervals of silence after which a client is dropped."""
RETRY: Final = 0.25
"""Heartbeat intervals after which lms reconsiders a client that it has told to wait."""


@dataclass(slots=True, eq=False)
class Client:
    """The state that qnetd keeps for one connected node."""

    connection: QnetdConnection
    heard_at: float
    ring_id: RingId
    members: frozenset[int] = frozenset()
    vote: Vote | None = None
    """With ffsplit, the vote that the client has yet to confirm. With lms, the last result."""
    sequence: int = 0
    """With ffsplit, the sequence number of the last vote sent. With lms, the generation of the active retry timer."""

    @property
    def node_id(self) -> int:
        return self.connection.node_id


class Qnetd:
    """Connection handling and dead peer detection. Subclasses implement the voting algorithm."""

    def __init__(self, kernel: Kernel, node_ids: Collection[int], heartbeat: float) -> None:
        self._kernel = kernel
        self._node_ids = node_ids
        self._heartbeat = heartbeat
        self._clients: dict[int, Client] = {}

    def receive(self, connection: QnetdConnection, message: Message) -> None:
        """Handle a client's message. A second connection for the same node is refused."""
        client = self._clients.get(connection.node_id)
        if client is None and message.kind is Kind.INIT:
            client = self._clients[connection.node_id] = Client(connection, self._kernel.now, message.ring_id)
        if client is None or client.connection is not connection:
            if message.kind is not Kind.CLOSE:
                connection.to_client(Message(Kind.CLOSE))
            return
        client.heard_at = self._kernel.now
        self._kernel.after(DEAD_PEER * self._heartbeat, self._drop_if_silent, client, client.heard_at)
        if message.kind in (Kind.INIT, Kind.ECHO):
            connection.to_client(message)
        elif message.kind is Kind.CLOSE:
            self._drop(client)
        else:
            self._handle(client, message)

    def _connected(self, client: Client) -> bool:
        return self._clients.get(client.node_id) is client

    def _drop_if_silent(self, client: Client, since: float) -> None:
        if self._connected(client) and client.heard_at == since:
            client.connection.to_client(Message(Kind.CLOSE))
            self._drop(client)

    def _drop(self, client: Client) -> None:
        del self._clients[client.node_id]

    def _handle(self, client: Client, message: Message) -> None:
        raise NotImplementedError


class FiftyFiftySplit(Qnetd):
    """The ffsplit algorithm.

    It waits until all clients agree on the partitions, and withdraws the vote from the losing partitions before granting it to
    the winner.
    """

    _winner: frozenset[int] = frozenset()
    _withdrawing = False

    def _handle(self, client: Client, message: Message) -> None:
        if message.kind is Kind.MEMBERSHIP:
            client.ring_id, client.members = message.ring_id, message.members
            if not self._decide():
                client.connection.to_client(Message(Kind.VOTE, client.ring_id, vote=Vote.WAIT))
        elif message.kind is Kind.CONFIRM and message.sequence == client.sequence:
            client.vote = None
            self._grant_once_withdrawn()

    def _drop(self, client: Client) -> None:
        super()._drop(client)
        self._decide()

    def _decide(self) -> bool:
        """Assign and send the votes. Return False if the membership is not yet stable."""
        self._withdrawing = False
        clients = self._clients
        for client in clients.values():
            peers = [clients[node_id] for node_id in client.members if node_id in clients]
            if not peers or any((peer.ring_id, peer.members) != (client.ring_id, client.members) for peer in peers):
                return False
        eligible = [client.members for client in clients.values() if 2 * len(client.members) >= len(self._node_ids)]
        self._winner = max(eligible, key=self._rank, default=frozenset())
        for client in clients.values():
            client.vote = Vote.ACK if client.node_id in self._winner else Vote.NACK
        self._withdrawing = True
        self._send(Vote.NACK)
        self._grant_once_withdrawn()
        return True

    def _rank(self, members: frozenset[int]) -> tuple[int, int, bool, bool]:
        connected = members.intersection(self._clients)
        return len(members), len(connected), bool(connected & self._winner), min(self._node_ids) in members

    def _grant_once_withdrawn(self) -> None:
        if self._withdrawing and all(client.vote is not Vote.NACK for client in self._clients.values()):
            self._withdrawing = False
            self._send(Vote.ACK)

    def _send(self, vote: Vote) -> None:
        for client in self._clients.values():
            if client.vote is vote:
                client.sequence += 1
                client.connection.to_client(Message(Kind.VOTE, client.ring_id, vote=vote, sequence=client.sequence))


class LastManStanding(Qnetd):
    """The lms algorithm.

    It decides for each client separately, so a partition that holds the vote is not notified when a larger partition appears.
    """

    def _handle(self, client: Client, message: Message) -> None:
        if message.kind is Kind.MEMBERSHIP:
            # As in qnetd, the decision still sees the client's previous membership.
            vote = self._decide(client, message.ring_id)
            client.ring_id, client.members = message.ring_id, message.members
        else:
            vote = self._decide(client, client.ring_id)
        client.connection.to_client(Message(Kind.VOTE, client.ring_id, vote=vote))

    def _retry(self, client: Client, sequence: int) -> None:
        if self._connected(client) and client.sequence == sequence:
            vote = self._decide(client, client.ring_id)
            if vote is not Vote.WAIT:
                client.connection.to_client(Message(Kind.VOTE, client.ring_id, vote=vote))

    def _decide(self, client: Client, ring_id: RingId) -> Vote:
        client.sequence += 1
        elsewhere = [other for other in self._clients.values() if other is not client and other.ring_id != ring_id]
        sizes = Counter(other.ring_id for other in self._clients.values() if other.ring_id != NO_RING)
        if not sizes or any(other.node_id in client.members or client.node_id in other.members for other in elsewhere):
            self._kernel.after(RETRY * self._heartbeat, self._retry, client, client.sequence)
            client.vote = Vote.WAIT
        elif len(sizes) == 1:
            client.vote = Vote.ACK
        elif client.vote is None and any(other.vote is Vote.ACK for other in elsewhere):
            return Vote.NACK  # A new client cannot take the vote from an active partition, and still counts as new.
        else:
            (largest, size), (_, second_size) = sizes.most_common(2)
            lowest = self._clients[min(self._clients)]
            wins = ring_id == largest if size > second_size else lowest is client or lowest.ring_id == ring_id
            client.vote = Vote.ACK if wins else Vote.NACK
        return client.vote


ALGORITHMS: Final[dict[str, type[Qnetd]]] = {"ffsplit": FiftyFiftySplit, "lms": LastManStanding}
