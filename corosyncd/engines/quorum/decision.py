"""The quorum service's state: the latest quorum decision and the last synchronised membership.

Source: docs/protocol/services.md §5.1.
"""

from __future__ import annotations

import json
from typing import NamedTuple

from corosyncd.totem.events import NO_RING, RingId


class Decision(NamedTuple):
    """The provider's decision for a ring. Before the first one, the node is inquorate and has no members."""

    quorate: bool = False
    members: tuple[int, ...] = ()
    ring_id: RingId = NO_RING


class MembershipChange(NamedTuple):
    """A new ring's members, and the differences from the last ring that completed synchronisation."""

    members: tuple[int, ...]
    joined: tuple[int, ...]
    left: tuple[int, ...]


def compare(last_synced: tuple[int, ...], transitional: frozenset[int], members: tuple[int, ...]) -> MembershipChange:
    """Compute the joined and left nodes. ``transitional`` holds the nodes that have been members continuously since the last
    sync.

    A node that left and rejoined in between appears in both lists, because it may have restarted.
    """
    left = tuple(node for node in last_synced if node not in transitional or node not in members)
    joined = tuple(node for node in members if node not in last_synced or node in left)
    return MembershipChange(members, joined, left)


def encode(decision: Decision, last_synced: tuple[int, ...]) -> bytes:
    """Serialise the state for an engine restart."""
    return json.dumps([*decision, last_synced]).encode()


def decode(blob: bytes) -> tuple[Decision, tuple[int, ...]]:
    """Restore the decision and the synchronised members. Raises ValueError or TypeError if the blob is malformed."""
    quorate, members, ring_id, last_synced = json.loads(blob)
    return Decision(quorate, tuple(members), RingId(*ring_id)), tuple(last_synced)
