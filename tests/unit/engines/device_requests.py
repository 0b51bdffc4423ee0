"""The requests that a quorum device sends to votequorum."""

from __future__ import annotations

from coroipc.errors import Status
from coroipc.layouts import encode
from coroipc.messages import status_of
from corosyncd.totem.events import RingId
from libvotequorum import messages
from tests.support.quorum_cluster import QuorumCluster


def ask(ring: QuorumCluster, body: bytes, node: int = 1) -> Status:
    """The status of one request, waiting for the ring where the answer does."""
    client = ring[node].connect()
    responses = ring[node].request(client, body)
    ring.run()
    (response,) = responses or ring[node].host.take_responses(client)
    return Status(status_of(response))


def register(ring: QuorumCluster, name: str = "qd", node: int = 1) -> Status:
    return ask(ring, encode(messages.QdeviceRegisterRequest(name)), node)


def poll(ring: QuorumCluster, vote: bool = True, name: str = "qd", node: int = 1, ring_id: RingId | None = None) -> Status:
    representative, sequence = ring_id or ring.vote_count(node).votes.ring_id
    return ask(ring, encode(messages.QdevicePollRequest(name, vote, representative, sequence)), node)
