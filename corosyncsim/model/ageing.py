"""Simulates months of uptime: counters that are about to wrap, and reused knet sequence numbers."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from corosyncd.knet.defragmenter import WINDOW
from corosyncd.knet.packets import fragments
from corosyncsim.model.node import SimulatedNode
from corosyncsim.network import Network

AGED_RING_SEQUENCE: Final = (1 << 32) - 12
KNET_CYCLE: Final = 0xFFFF
AGED_KNET_SEQUENCE: Final = KNET_CYCLE - 100


def first_sequence(seed: int) -> int:
    """Return the first sequence number for a ring with simulated uptime.

    It is just below 2**32, or just below 2**31, where Totem's comparison of sequence numbers changes.
    """
    return (1 << (32 if seed % 3 else 31)) - 2 - seed * 7 % 60


def reuse_knet_sequences(
    node: SimulatedNode, nodes: Mapping[int, SimulatedNode], networks: Sequence[Network]
) -> Callable[[], None] | None:
    """Make a node reuse the sequence number of its previous message with the same fragment count. Return an undo function.

    Receivers see the intervening sequence numbers pass in a few large steps, which take no simulated time.
    """
    links = node.links
    if links is None:
        return None
    knet = links.knet
    peers = [peer for peer in nodes.values() if peer is not node]
    previous: dict[int, int] = {}

    def advance_to(target: int) -> None:
        while distance := (target - knet._sequence) % KNET_CYCLE:
            for network in networks:
                network.expire(node.node_id)  # No real datagram stays in flight for a whole cycle of sequence numbers.
            sequence = knet._sequence = (knet._sequence + min(distance, WINDOW // 2) - 1) % KNET_CYCLE + 1
            filler = fragments(b"\0", sequence, node.node_id, payload=1, to_all=True)
            for peer in peers:
                if peer.links is not None:
                    peer.links.knet.hosts[node.node_id].defragmenter.add(sequence, 1, filler)

    def before_frame(frame: bytes) -> None:
        count = -(-len(frame) // knet._payload)
        if count > 1 and not any(peer.has_unread_datagrams for peer in peers):
            advance_to(previous.setdefault(count, knet._sequence))

    def undo() -> None:
        links.before_frames = None

    links.before_frames = before_frame
    return undo
