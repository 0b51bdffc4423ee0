"""Property 31 after every step: the invariants in ``corosyncd.totem.protections.quarantine.states``."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from corosyncd.totem.protections.quarantine.decisions import Quarantine

COSTING_NO_VOTE: Final = ("UNREACHABLE", "SILENT")
"""Repeated here, so that the check does not change along with a defect."""


def broken_invariants(quarantine: Quarantine, members: Collection[int]) -> Iterator[str]:
    """Describe each invariant that a node's records break. ``members`` are those of its installed ring."""
    for node, record in quarantine.records.items():
        stay, state, cause = record.stay, record.state.name, record.cause.name
        if (stay is not None) != (state in ("LEAVING", "QUARANTINED")):
            yield f"node {node} is {state}, so it should {'not ' if stay else ''}have a stay"
        if state == "QUARANTINED" and node in members:
            yield f"node {node} is QUARANTINED, so it should not be a member"
        if stay is not None and node in quarantine.released:
            yield f"node {node} is being announced as released, so it should not have a stay"
        if stay is not None and not quarantine.enforcing and (cause not in COSTING_NO_VOTE or stay.adopted or stay.hold_down):
            yield f"without the health check, node {node} should not stay out as {cause}"
