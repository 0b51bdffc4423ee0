"""Property 24: nodes with matching node lists keep working, and the misconfigured node is identified.

While some nodes have a wrong list and there is no other fault, the rest keep receiving each other's messages, with no gap longer
than two failed membership rounds. For each node that cannot join, some node logs how its list differs.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Delivered, History

PROPERTY = Property(24, "node lists")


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
        for before, after in pairwise([0.0, *(time for time in times if time < lists.until), lists.until]):
            gap = after - before
            lists.longest = max(lists.longest, gap)
            if gap > lists.longest_allowed:
                expected = f"no message from a correctly configured node for {gap:.3f} s ({lists.longest_allowed:.3f} allowed)"
                yield PROPERTY.broken(process.node_id, before, expected)
    for host, mistake in lists.unnamed.items():
        yield PROPERTY.broken(host, lists.until, f"a log should report the node list mismatch: {mistake}")
