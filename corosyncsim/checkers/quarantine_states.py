"""Property 31 after every step: the invariants in ``corosyncd.totem.guards.quarantine.states``."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from corosyncd.totem.guards.quarantine.decisions import Quarantine
from corosyncd.totem.guards.quarantine.states import BLOCKING, State


def broken_invariants(quarantine: Quarantine, members: Collection[int]) -> Iterator[str]:
    """Describe each invariant that a node's records break. ``members`` are those of its installed ring."""
    for node, record in quarantine.records.items():
        stay = record.stay
        if (stay is not None) != (record.state in (State.LEAVING, State.QUARANTINED)):
            yield f"node {node} is {record.state.name}, so it should {'not ' if stay else ''}have a stay"
        if record.state is State.QUARANTINED and node in members:
            yield f"node {node} is QUARANTINED, so it should not be a member"
        if stay is not None and node in quarantine.released:
            yield f"node {node} is being announced as released, so it should not have a stay"
        if stay is not None and not quarantine.enforcing and (record.cause not in BLOCKING or stay.adopted or stay.hold_down):
            yield f"without the health check, node {node} should not stay out as {record.cause.name}"
