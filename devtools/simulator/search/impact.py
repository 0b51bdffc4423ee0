"""What users feel of a fault, computed from what clients have observed, whether in the simulator or on real daemons."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import product, starmap
from math import ceil, inf
from typing import Final, NamedTuple

from corosyncsim.checkers.quorum import Belief
from corosyncsim.checkers.spare_node import STOPS, evictions, harmed
from corosyncsim.plan import faults
from corosyncsim.plan.faults import Fault, Plan

STALL: Final = 1.0
"""Seconds that a message must wait for its delay to count as a stall."""
USELESS_PERCENT: Final = 25
"""The packet loss from which TCP has no useful throughput."""
USABLE_DOWNTIME: Final = 0.5
"""The largest share of the time for which a port can be down, and still be of use in between."""
BLOCKING: Final = (faults.BLACK_HOLE, faults.NOT_TRANSITIVE, faults.HALF_HEARD, faults.MULTICAST_OUTAGE)
"""The faults that let no packet of some size, peer or kind through."""

Span = tuple[float, float]


class Observed(NamedTuple):
    """The observations of one run. Times are in seconds since the measurement began."""

    beliefs: Sequence[Belief]
    """The quorum notifications that were in force."""
    waits: Mapping[int, Sequence[Span]]
    """By node, from sending each message until its delivery on that node."""
    packets: float = 0.0
    back: float = 0.0


class Impact(NamedTuple):
    """The effect of a plan's faults. Lower is better throughout, and times are in seconds."""

    harmed: int = 0
    """The number of healthy nodes that were evicted or lost quorum."""
    evictions: int = 0
    """How often a running node was evicted."""
    inquorate: float = 0.0
    """The longest total time for which a healthy node had no quorum. If no node is healthy, the shortest."""
    two_quorums: float = 0.0
    """The longest time for which a running node kept its quorum beside a newer one that lacked it."""
    stall: float = 0.0
    """The longest time for which a healthy node waited for its own message, or had no quorum."""
    stalled: float = 0.0
    """The largest total of a healthy node's stalls."""
    starved: float = 0.0
    """The longest total time for which any node, even a sick one, had quorum but waited for its own messages."""
    useless: float = 0.0
    """The time for which a node was a member although its port was useless for TCP."""
    packets: float = 0.0
    """The most datagrams per second that were sent to one node during the faults, beyond its rate before them."""
    back: float = 0.0
    """The time from the repair until all nodes shared a ring."""
    excused: int = 0
    """The number of evictions that a useless port explains. Each such node may be evicted once."""


def healthy_nodes(plan: Plan) -> set[int]:
    """Return the nodes that no fault singles out. Nobody is to blame for delay, or for a fault of a site or the network."""
    return set(plan.node_ids) - _sick(plan) or set(plan.node_ids) - _stops(plan).keys()


def _sick(plan: Plan) -> set[int]:
    blamed = [fault for fault in plan.faults if fault.kind == faults.NOT_TRANSITIVE or len(fault.nodes) == 1]
    return {node for fault in blamed if fault.kind != faults.DELAY for node in fault.struck(plan.node_ids)}


def impact_of(observed: Observed, plan: Plan, healthy: Collection[int]) -> Impact:
    """Return the impact of a plan's faults, which were repaired after ``plan.duration``."""
    beliefs = observed.beliefs
    stalls = {node: [wait for wait in waits if wait[1] - wait[0] > STALL] for node, waits in observed.waits.items()}

    def spans(node: int, *, quorate: bool) -> list[Span]:
        return [(each.begins, each.ends) for each in beliefs if each.node_id == node and each.quorate == quorate]

    outages = [_union([*stalls[node], *spans(node, quorate=False)]) for node in healthy]
    evicted = Counter(node for _, node in evictions(beliefs)) - _stops(plan)
    excused = {node for time, node in evictions(beliefs) if node in evicted and _was_useless(plan, node, time)}
    # If the faults blame every node, one of them must give up quorum for the others' sake.
    worst_or_best = min if _sick(plan) >= set(plan.node_ids) else max
    return Impact(
        harmed=len(harmed(beliefs, healthy)),
        evictions=evicted.total(),
        inquorate=worst_or_best((_length(spans(node, quorate=False)) for node in healthy), default=0.0),
        two_quorums=_two_quorums([belief for belief in beliefs if belief.quorate], plan),
        stall=max((end - start for each in outages for start, end in each), default=0.0),
        stalled=max(map(_length, outages), default=0.0),
        starved=max(_length(_intersection(each, spans(node, quorate=True))) for node, each in stalls.items()),
        useless=max(_useless(beliefs, plan, node) for node in plan.node_ids),
        packets=observed.packets,
        back=observed.back,
        excused=len(excused),
    )


def _stops(plan: Plan) -> Counter[int]:
    """Return how often each node is stopped. Each stop excuses one eviction."""
    stops: Counter[int] = Counter()
    for fault in plan.faults:
        if fault.kind in STOPS:
            stops.update(fault.nodes * _repeats(fault, plan))
    return stops


def _two_quorums(quorate: Sequence[Belief], plan: Plan) -> float:
    def overlap(old: Belief, new: Belief) -> float:
        both = _intersection([(old.begins, old.ends)], [(new.begins, new.ends)])
        return _length(both) - _length(_intersection(both, _frozen(plan, old.node_id)))

    conflicts = [(old, new) for old in quorate for new in quorate if old.begins < new.begins and old.node_id not in new.members]
    return max([0.0, *starmap(overlap, conflicts)])


def _frozen(plan: Plan, node: int) -> list[Span]:
    """Return when the node's whole machine is paused, so that nothing can act on its quorum."""
    pauses = [fault for fault in plan.faults if fault.kind == faults.MACHINE_PAUSE and node in fault.nodes]
    starts = [(fault, fault.time + turn * fault.every) for fault in pauses for turn in range(_repeats(fault, plan))]
    return [(start, min(start + fault.duration, plan.duration)) for fault, start in starts]


def _repeats(fault: Fault, plan: Plan) -> int:
    return ceil((plan.duration - fault.time) / fault.every) if fault.every else 1


def _useless(beliefs: Sequence[Belief], plan: Plan, node: int) -> float:
    """Return the time for which a quorate peer counted the node as a member while all of its links were useless."""
    at_port = [fault for fault in plan.faults if fault.struck(plan.node_ids) == (node,) and fault.kind not in BLOCKING]
    member = [(each.begins, each.ends) for each in beliefs if each.quorate and each.node_id != node and node in each.members]
    return _length(_intersection(_useless_spans(at_port, plan), member))


def _was_useless(plan: Plan, node: int, until: float) -> bool:
    """Return whether, before this time, faults at the node's port or on its paths had made all of its links useless."""
    nearby = [fault for fault in plan.faults if node in fault.struck(plan.node_ids)]
    return any(start < until for start, _ in _useless_spans(nearby, plan))


def _useless_spans(among: Sequence[Fault], plan: Plan) -> list[Span]:
    spans = [(0.0, plan.duration)]
    for link in range(plan.knet.links if plan.knet else 1):
        spans = _intersection(spans, [_span(fault) for fault in among if fault.link in (None, link) and _makes_useless(fault)])
    return spans


def _span(fault: Fault) -> Span:
    return fault.time, fault.time + (inf if fault.every else fault.duration)


def _makes_useless(fault: Fault) -> bool:
    """Return whether a fault leaves TCP no useful throughput, for most of the time if it recurs."""
    heavy = fault.number >= USELESS_PERCENT if fault.kind == faults.LOSS else fault.kind in (faults.ISOLATE, *BLOCKING)
    return heavy and (not fault.every or fault.duration / fault.every > USABLE_DOWNTIME)


def _union(spans: Iterable[Span]) -> list[Span]:
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        else:
            merged.append((start, end))
    return merged


def _length(spans: Iterable[Span]) -> float:
    return sum(end - start for start, end in spans)


def _intersection(some: Iterable[Span], others: Iterable[Span]) -> list[Span]:
    pairs = product(_union(some), _union(others))
    return [(max(start, since), min(end, until)) for (start, end), (since, until) in pairs if start < until and since < end]
