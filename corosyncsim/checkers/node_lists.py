"""Property 24: nodes with matching node lists keep working, and the misconfigured node is identified.

While some nodes have a wrong list and there is no other fault, the rest keep receiving each other's messages, with no gap longer
than two failed membership rounds. For each node that cannot join, some node logs how its list differs.

If a member's reload removes a node, either of the two can be evicted, but some majority must keep delivering.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Delivered, History, Message, NodeLists

PROPERTY = Property(24, "node lists")
EVICTION_FACTOR: Final = 1.5
"""The majority gets three rounds instead of two: one evicts a node, which then tries to rejoin like any other with a mismatch."""


def check(history: History) -> Iterator[Violation]:
    """Report long delivery gaps on correctly configured nodes, and misconfigured nodes that no log mentions."""
    lists = history.node_lists
    if lists is None:
        return
    unaffected = lists.agreeing - lists.removed
    for process, events in history.events.items():
        if process.node_id not in unaffected or len(unaffected) < 2:
            continue
        times = [
            event.time
            for event in events
            if isinstance(event, Delivered) and event.originator in unaffected and event.originator != process.node_id
        ]
        yield from _gaps(lists, process.node_id, times, lists.longest_allowed, "from a correctly configured node")
    if lists.removed:
        yield from _gaps(
            lists, 0, _majority_deliveries(history), EVICTION_FACTOR * lists.longest_allowed, "delivered by a majority"
        )
    for host, mistake in lists.unnamed.items():
        yield PROPERTY.broken(host, lists.until, f"a log should report the node list mismatch: {mistake}")


def _gaps(lists: NodeLists, node_id: int, times: Sequence[float], allowed: float, which: str) -> Iterator[Violation]:
    for before, after in pairwise([0.0, *(time for time in times if time < lists.until), lists.until]):
        gap = after - before
        lists.longest = max(lists.longest, gap)
        if gap > allowed:
            yield PROPERTY.broken(node_id, before, f"no message {which} for {gap:.3f} s ({allowed:.3f} allowed)")


def _majority_deliveries(history: History) -> list[float]:
    """Return the times at which a message had reached a majority of the nodes, in order."""
    majority = len({process.node_id for process in history.events}) // 2 + 1
    times: dict[Message, list[float]] = {}
    for events in history.events.values():
        for event in events:
            if isinstance(event, Delivered) and event.message is not None:
                times.setdefault(event.message, []).append(event.time)
    return sorted(sorted(each)[majority - 1] for each in times.values() if len(each) >= majority)
