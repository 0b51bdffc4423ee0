"""Property 30: a quorate node that forms a ring of one, too small for quorum, notifies its clients within a fixed time.

Nothing that other nodes send may prevent that, except a merge that succeeds within the same time. The property does not apply
while the node itself is stalled or loses a process, nor with a quorum device, whose vote the round waits for.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.record.history import Failed, History, Installed
from corosyncsim.record.journal import Death, Decided

PROPERTY = Property(30, "reported quorum loss")
LIMIT: Final = 0.25
"""Seconds from the ring's installation to the notification."""
WAKE_UPS: Final = 50
"""An upper estimate of the successive process wake-ups in a round."""
SLOWEST_ROUND: Final = 0.125
"""The longest round for which the property holds, as a fraction of the token plus consensus timeouts."""
RECOVERY: Final = 1.0
"""Seconds for which a stall or an engine's death may still affect a node."""
LOCAL_FAULTS: Final = faults.STALLS | {faults.CLOCK, faults.GATHER}


def check(history: History) -> Iterator[Violation]:
    """Report the rings of one that a node did not report in time."""
    journal, timing = history.services, history.timing
    if journal is None or timing is None or timing.device:
        return
    if WAKE_UPS * journal.electorate.options.wake_delay > min(LIMIT, SLOWEST_ROUND * timing.round):
        return
    for process, events in journal.nodes.items():
        node_id, ring_events = process.node_id, history.events[process]
        if journal.electorate.may_be_quorate((node_id,)):
            continue
        decisions = [event for event in events if isinstance(event, Decided)]
        rings = [event for event in ring_events if isinstance(event, Installed) and event.kind is ConfigurationKind.REGULAR]
        impaired = [(each.time, each.until) for each in history.faults if each.kind in LOCAL_FAULTS and node_id in each.nodes]
        impaired += [(event.time, event.time) for event in (*events, *ring_events) if isinstance(event, Death | Failed)]
        impaired += [(time, time) for time, stopping in journal.stops if stopping == node_id]
        for ring in (ring for ring in rings if ring.members == (node_id,)):
            due = ring.time + LIMIT
            last = next((decision for decision in reversed(decisions) if decision.time <= due), None)
            merged = any(ring.time < other.time <= due for other in rings)
            excused = any(begins <= due and ring.time <= ends + RECOVERY for begins, ends in impaired)
            if last is not None and last.quorate and not merged and not excused:
                expected = f"alone on ring {ring.ring}, it should no longer report the quorum of {list(last.members)}"
                yield PROPERTY.broken(node_id, due, expected)
