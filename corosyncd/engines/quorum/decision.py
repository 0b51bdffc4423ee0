"""The last quorum decision and the membership that sync rounds have settled: the quorum service's whole state.

Source: docs/protocol/services.md §5.1.
"""

from __future__ import annotations

import json
from typing import NamedTuple

from corosyncd.totem.events import NO_RING, RingId


class Decision(NamedTuple):
    """What the provider decided for a ring. Until it has: not quorate, no members."""

    quorate: bool = False
    members: tuple[int, ...] = ()
    ring_id: RingId = NO_RING


class MembershipChange(NamedTuple):
    """A new ring's members, and how they differ from those of the last ring whose round came to its activation."""

    members: tuple[int, ...]
    joined: tuple[int, ...]
    left: tuple[int, ...]


def compare(last_synced: tuple[int, ...], transitional: frozenset[int], members: tuple[int, ...]) -> MembershipChange:
    """Who joined and who left; ``transitional`` came along all the way from the settled ring.

    A node that went and came back within one change counts as both: its programs began anew.
    """
    left = tuple(node for node in last_synced if node not in transitional or node not in members)
    joined = tuple(node for node in members if node not in last_synced or node in left)
    return MembershipChange(members, joined, left)


def encode(decision: Decision, last_synced: tuple[int, ...]) -> bytes:
    """The state to save."""
    return json.dumps([*decision, last_synced]).encode()


def decode(blob: bytes) -> tuple[Decision, tuple[int, ...]]:
    """The previous process's decision and settled members. Raises ValueError or TypeError for a blob of something else."""
    quorate, members, ring_id, last_synced = json.loads(blob)
    return Decision(quorate, tuple(members), RingId(*ring_id)), tuple(last_synced)
