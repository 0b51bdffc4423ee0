"""Properties 32 and 33: one sick node that can be spared harms no healthy one, and costs at most one eviction.

These are goals of corosyncd's extensions, which Totem alone misses. The search checks them, because its worlds have the timers
that users have. They apply if every fault but added delay strikes the same node, and the others have a majority without it and
without a quorum device. Only knet measures packet loss, so on other transports they do not apply to a node that loses packets.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from math import inf
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.quorum import Belief, beliefs_of
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.record.history import History, InjectedFault, Installed

BYSTANDERS = Property(32, "healthy nodes stay")
ONE_EVICTION = Property(33, "one eviction")
STOPS: Final = (faults.CRASH, faults.HOST_DOWN, faults.LEAVE)
LOSING: Final = (faults.LOSS, faults.RATE_LIMIT)


def check(history: History) -> Iterator[Violation]:
    """Report each healthy node that was evicted or lost quorum, and the sick node's first eviction too many."""
    injected = [fault for fault in history.faults if fault.kind != faults.DELAY]
    sick = {node for fault in injected for node in fault.nodes}
    if history.services is None or history.timing is None or len(sick) != 1:
        return
    electorate, since = history.services.electorate, history.faults[0].time
    healthy = electorate.votes.keys() - sick
    if not electorate.has_majority(healthy) or (not history.links and any(fault.kind in LOSING for fault in injected)):
        return
    beliefs = [belief for belief in beliefs_of(history) if belief.ends > since]
    for node, time in (split(history, healthy, since) | harmed(beliefs, healthy)).items():
        yield BYSTANDERS.broken(node, time, f"it should stay a quorate member, because only node {min(sick)} is sick")
    allowed = _sicknesses(injected, history.timing.round)
    for time, node in [each for each in evictions(beliefs) if each[1] in sick][allowed : allowed + 1]:
        yield ONE_EVICTION.broken(node, time, f"it should be evicted at most once per sickness, of which it has {allowed}")


def harmed(beliefs: Sequence[Belief], healthy: Collection[int]) -> dict[int, float]:
    """Return when each healthy node first lost quorum, or was missing from a quorate membership."""
    first: dict[int, float] = {}
    for belief in sorted(beliefs, key=lambda belief: belief.begins):
        for node in healthy:
            if node not in belief.members if belief.quorate else node == belief.node_id:
                first.setdefault(node, belief.begins)
    return first


def evictions(beliefs: Sequence[Belief]) -> list[tuple[float, int]]:
    """Return the time and the node of each eviction: a quorate membership that lacks a member of the previous one."""
    formed: dict[object, Belief] = {}
    for belief in sorted(beliefs, key=lambda belief: belief.begins):
        if belief.quorate:
            formed.setdefault(belief.ring_id, belief)
    return [
        (later.begins, node) for earlier, later in pairwise(formed.values()) for node in sorted(earlier.members - later.members)
    ]


def split(history: History, healthy: Collection[int], since: float) -> dict[int, float]:
    """Return when each healthy node was missing from another's transitional configuration, which clients see as its failure."""
    return {
        node: event.time
        for process, events in history.events.items()
        for event in reversed(events)
        if isinstance(event, Installed) and event.kind is ConfigurationKind.TRANSITIONAL and event.time >= since
        for node in healthy
        if process.node_id in healthy and node not in event.members
    }


def _sicknesses(injected: Sequence[InjectedFault], timeouts: float) -> int:
    """Count the faults, taking those that are less than the timeouts apart for one. Each stop counts on its own."""
    count, until = 0, -inf
    for fault in injected:
        count += fault.kind in STOPS or fault.time - until >= timeouts
        if fault.kind not in STOPS:
            until = max(until, fault.until)
    return count
