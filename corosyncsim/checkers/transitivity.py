"""Property 22: the ring remains stable when connectivity is not transitive.

This holds if there is one broken pair (two nodes that cannot reach each other), or if all broken pairs share a node. The nodes
that can reach each other keep one configuration, and retry a broken pair at most once per back-off period. The property is
checked while such a cut is the only fault, after the nodes have had time to detect it. The quarantine's ``detectors.pairs``
implements the rule.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.record.history import History, InjectedFault, Installed
from corosyncsim.record.process import Process

PROPERTY = Property(22, "one ring over links that are not transitive")
SETTLING: Final = 4.0
"""Detection time as a multiple of the merge bound. It allows for two consecutive suspicions, each followed by a new ring."""
CONFIGURATIONS_A_TRIAL: Final = 2
FIRST_BACKOFF: Final = 30.0
"""The first back-off period in seconds, as specified in docs/internals/membership.md."""


def check(history: History) -> Iterator[Violation]:
    """Report needless configuration changes, and connected nodes outside the common ring. Linear in the number of events."""
    quiet, cuts = history.quiet, [fault for fault in history.faults if fault.kind == faults.NOT_TRANSITIVE]
    if quiet is None or not cuts or not _shared_nodes(cuts):
        return
    began = max(cut.time for cut in cuts)
    begin = max([began, *(fault.until for fault in history.faults if fault.kind != faults.NOT_TRANSITIVE)])
    begin += SETTLING * (quiet.one_configuration_by - quiet.began)
    end = min([quiet.began, *(cut.until for cut in cuts)])
    if begin >= end:
        return
    allowed = CONFIGURATIONS_A_TRIAL * _trials(end - began)
    shared = min(_shared_nodes(cuts))
    peers = {node for cut in cuts for node in cut.nodes} - {shared}
    # The timeouts decide which side of the broken pairs is evicted.
    yield from min((list(_check_ring(history, excluded, allowed, begin, end)) for excluded in ({shared}, peers)), key=len)


def _check_ring(history: History, excluded: set[int], allowed: int, begin: float, end: float) -> Iterator[Violation]:
    stay = [process for process in history.incarnations() if process.node_id not in excluded]
    nodes = {process.node_id for process in stay}
    rings = {}
    for process in stay:
        installed = _installed(history, process, end)
        late = [event for event in installed if event.time > begin]
        if len(late) > allowed:
            expected = f"expected at most {allowed} configurations from {begin:.1f} s to {end:.1f} s, got {len(late)}"
            yield PROPERTY.broken(process.node_id, late[allowed].time, expected)
        rings[process] = installed[-1].ring if installed else None
        if not installed or not nodes <= set(installed[-1].members):
            members = list(installed[-1].members) if installed else []
            yield PROPERTY.broken(
                process.node_id, end, f"{sorted(nodes)} should share one configuration, but this node has {members}"
            )
    if len(set(rings.values())) > 1:
        where = ", ".join(f"{process} in {ring}" for process, ring in rings.items())
        yield PROPERTY.broken(0, end, f"{sorted(nodes)} should share one configuration: {where}")


def _shared_nodes(cuts: list[InjectedFault]) -> set[int]:
    return set(cuts[0].nodes).intersection(*(cut.nodes for cut in cuts))


def _trials(seconds: float) -> int:
    """Return how many back-off periods end within ``seconds``, given that each is twice as long as the last."""
    trials = 0
    while FIRST_BACKOFF * (2 ** (trials + 1) - 1) <= seconds:
        trials += 1
    return trials


def _installed(history: History, process: Process, end: float) -> list[Installed]:
    events = (event for event in history.events[process] if isinstance(event, Installed) and event.time <= end)
    return [event for event in events if event.kind is ConfigurationKind.REGULAR]
