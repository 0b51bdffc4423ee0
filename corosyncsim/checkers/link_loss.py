"""Property 25: losing one link causes no configuration change while another link connects all nodes.

This holds with the default knet and totem timeouts, on links without random loss. A silent link is marked down on the first 0.2 s
tick after half the token timeout. A token lost on it is retransmitted over another link one token retransmit timeout later.
Together with an idle ring's hold time, this adds up to slightly less than the token timeout.

As in upstream, the property does not hold shortly after another fault. A link's timeout is longer during its first ten seconds
and after an outage, and a recovered link needs three pongs before it can replace another.

Source: docs/protocol/knet.md §3.1 to §3.4.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncd.totem.events import ConfigurationKind
from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.plan import faults
from corosyncsim.record.history import Failed, History, InjectedFault, Installed

PROPERTY = Property(25, "no configuration changes for one lost link")
LOSSES: Final = frozenset((faults.PARTITION, faults.ISOLATE, faults.ONE_WAY, faults.NOT_TRANSITIVE))
"""Faults that cut a link between some nodes."""
SETTLING: Final = 12.0
"""Seconds without a fault, start or crash after which all links are up and use their configured timeout."""


def check(history: History) -> Iterator[Violation]:
    """Report configurations installed between a link failure and the next fault. Takes O(events × link failures) time."""
    if history.reliable_links < 2:
        return
    ends = [event.time for events in history.events.values() for event in events if isinstance(event, Failed)]
    starts_and_exits = [*history.started.values(), *ends]
    for loss in history.faults:
        others = [fault for fault in history.faults if fault is not loss]
        before = [*starts_and_exits, *(min(fault.until, loss.time) for fault in others if fault.time <= loss.time)]
        if loss.kind not in LOSSES or loss.link is None or any(0 <= loss.time - time < SETTLING for time in before):
            continue
        if not _shared_one_ring(history, loss):
            continue
        after = [*starts_and_exits, *(fault.time for fault in others)]
        until = min((time for time in after if time > loss.time), default=float("inf"))
        for process, events in history.events.items():
            for event in events:
                if isinstance(event, Installed) and loss.time < event.time < until and event.kind is ConfigurationKind.REGULAR:
                    expected = f"the configuration should not change: the only fault since {loss.time:.3f} s is {loss.text}"
                    yield PROPERTY.broken(process.node_id, event.time, expected)


def _shared_one_ring(history: History, loss: InjectedFault) -> bool:
    """Return whether all running nodes shared one configuration when the link failed."""
    rings = set()
    for events in history.events.values():
        past = [event for event in events if event.time <= loss.time]
        if past and isinstance(past[-1], Failed):
            continue
        installed = [event for event in past if isinstance(event, Installed)]
        rings.add((installed[-1].ring, installed[-1].members) if installed else None)
    return len(rings) == 1 and None not in rings
