"""Property 24: the nodes whose node lists agree go on, and the odd node is named.

While some nodes have a wrong list, and there is no other fault, the others get each other's messages. No pause is longer
than two failed membership rounds. The log of one of the nodes names each node that cannot take part, with the difference.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Delivered, History

PROPERTY = Property(24, "node lists")


def check(history: History) -> Iterator[Violation]:
    """Pauses between the deliveries of each node that has a true list all the time; names that no log has."""
    lists = history.node_lists
    if lists is None:
        return
    for process, events in history.events.items():
        if process.node_id not in lists.agreeing or len(lists.agreeing) < 2:
            continue
        times = [
            event.time
            for event in events
            if isinstance(event, Delivered) and event.originator in lists.agreeing and event.originator != process.node_id
        ]
        for before, after in pairwise([0.0, *(time for time in times if time < lists.until), lists.until]):
            lists.longest = max(lists.longest, after - before)
            if after - before > lists.patience:
                expected = (
                    f"nothing came from the nodes that agree with it for {after - before:.3f} s ({lists.patience:.3f} allowed)"
                )
                yield PROPERTY.broken(process.node_id, before, expected)
    for host, mistake in lists.unnamed.items():
        yield PROPERTY.broken(host, lists.until, f"some log should name the difference: {mistake}")
