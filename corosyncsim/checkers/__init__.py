"""The property checkers, one module per property.

docs/protocol/evs-properties.md specifies the properties under the same numbers. ``HISTORY_CHECKERS`` examine the history of a
finished run, whereas ``ring_rules``, ``early_suspicion`` and ``exclusion_deadline`` check each step as it happens.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncsim.checkers import (
    agreement,
    atomicity,
    causality,
    duplication,
    early_suspicion,
    engine_death,
    exclusion_deadline,
    holes,
    identity,
    inclusion,
    integrity,
    key_changes,
    link_loss,
    liveness,
    node_lists,
    process_groups,
    quarantine,
    quorum,
    quorum_loss,
    quorum_overlap,
    requests,
    responsiveness,
    ring_rules,
    safe_delivery,
    self_delivery,
    spare_node,
    stale_replies,
    sync_barrier,
    total_order,
    transition,
    transitivity,
)
from corosyncsim.checkers.violation import Checker, Property, Violation
from corosyncsim.record.history import History

__all__ = [
    "ABOVE_THE_RING",
    "HISTORY_CHECKERS",
    "ON_BARE_RINGS",
    "PROPERTIES",
    "Checker",
    "Property",
    "Violation",
    "check_history",
]

HISTORY_CHECKERS: dict[int, Checker] = {
    1: integrity.check,
    2: duplication.check,
    3: agreement.check,
    4: identity.check,
    5: inclusion.check,
    6: transition.check,
    7: self_delivery.check,
    8: atomicity.check,
    9: causality.check,
    10: total_order.check,
    11: holes.check,
    12: safe_delivery.check,
    13: liveness.check_delivery,
    14: liveness.check_merge,
    22: transitivity.check,
    16: sync_barrier.check,
    17: process_groups.check,
    18: quorum.check_decisions,
    19: requests.check,
    20: key_changes.check,
    21: engine_death.check,
    24: node_lists.check,
    25: link_loss.check,
    26: stale_replies.check,
    27: quorum_overlap.check,
    28: responsiveness.check,
    30: quorum_loss.check,
}
"""Checkers by property number."""


PROPERTIES: dict[int, str] = {
    watched.number: watched.name
    for watched in (
        integrity.PROPERTY,
        duplication.PROPERTY,
        agreement.PROPERTY,
        identity.PROPERTY,
        inclusion.PROPERTY,
        transition.PROPERTY,
        self_delivery.PROPERTY,
        atomicity.PROPERTY,
        causality.PROPERTY,
        total_order.PROPERTY,
        holes.PROPERTY,
        safe_delivery.PROPERTY,
        liveness.DELIVERY,
        liveness.MERGE,
        ring_rules.PROPERTY,
        transitivity.PROPERTY,
        sync_barrier.PROPERTY,
        process_groups.PROPERTY,
        quorum.PROPERTY,
        requests.PROPERTY,
        key_changes.PROPERTY,
        engine_death.PROPERTY,
        early_suspicion.PROPERTY,
        node_lists.PROPERTY,
        link_loss.PROPERTY,
        stale_replies.PROPERTY,
        quorum_overlap.PROPERTY,
        responsiveness.PROPERTY,
        exclusion_deadline.PROPERTY,
        quorum_loss.PROPERTY,
    )
}
"""Property names by number."""
OF_SICK_NODES: Final = {each.number: each.name for each in (quarantine.PROPERTY, spare_node.BYSTANDERS, spare_node.ONE_EVICTION)}
"""The names of the properties that only the runs made for them can check."""
ABOVE_THE_RING: Final = (16, 17, 18, 19, 20, 21, 26, 27, 28, 30)
"""The properties that are checked against what clients observe, and so need nodes that run the executive and engines."""
ON_BARE_RINGS: Final = frozenset(PROPERTIES).difference(ABOVE_THE_RING)
ON_FULL_NODES: Final = frozenset(PROPERTIES) - frozenset((1, 2, 7, 8, 9, 10, 11, 12))
"""The properties checked on nodes that run the executive and engines.

The ring-level checkers cannot identify those nodes' messages, so property 17 checks their delivery instead.
"""


def check_history(history: History) -> Iterator[Violation]:
    """Yield the violations found by all history checkers, grouped by property."""
    for check in HISTORY_CHECKERS.values():
        yield from check(history)
