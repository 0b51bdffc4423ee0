"""Property 10, total order: all processes observe events in one common order.

The union of the processes' local orders of messages and configuration changes has no cycle. Source: Moser et al., ICDCS 1994,
specification 6.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from graphlib import CycleError, TopologicalSorter

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import NO_RING, Delivered, Event, History, Installed, Ring
from corosyncsim.record.process import Process

PROPERTY = Property(10, "total order")


def check(history: History) -> Iterator[Violation]:
    """Report one cycle, if there is any. Linear in the number of events."""
    order: TopologicalSorter[Hashable] = TopologicalSorter()
    for process, events in history.events.items():
        ring, previous = NO_RING, None
        for event in events:
            place = _place(process, event, ring)
            if place is None:
                continue
            if previous is not None and previous != place:
                order.add(place, previous)
            previous = place
            if isinstance(event, Installed) and event.kind is ConfigurationKind.REGULAR:
                ring = event.ring
    try:
        order.prepare()
    except CycleError as error:
        cycle: list[Hashable] = error.args[1]
        node_id, time = _last_seen(history, cycle)
        shown = " before ".join(_shown(place) for place in cycle[:8])
        yield PROPERTY.broken(node_id, time, f"all processes should agree on one order, but there is a cycle: {shown}")


def _place(process: Process, event: Event, ring: Ring) -> Hashable:
    """Return a key that identifies the event across processes, or None if the event is not ordered."""
    match event:
        case Delivered():
            return event.message
        case Installed(kind=ConfigurationKind.REGULAR):
            return event.ring
        case Installed():
            # A process that has just started makes its first transition alone.
            return ("transition", ring, event.ring, process if ring == NO_RING else None)
        case _:
            return None


def _last_seen(history: History, cycle: list[Hashable]) -> tuple[int, float]:
    """Return the node and time of the cycle's last event, which completed the violation."""
    members = set(cycle)
    node_id, last = 0, 0.0
    for process, events in history.events.items():
        for event in events:
            match event:
                case Delivered(message=place) | Installed(ring=place) if place in members and event.time >= last:
                    node_id, last = process.node_id, event.time
                case _:
                    pass
    return node_id, last


def _shown(place: Hashable) -> str:
    if isinstance(place, Ring):
        return f"ring {place}"
    return f"transition {place[1]}→{place[2]}" if isinstance(place, tuple) and place[0] == "transition" else str(place)
