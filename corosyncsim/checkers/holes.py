"""Property 11, no holes: the messages delivered in a regular configuration are a prefix of those sent in it.

If any process delivers m before m', then a process that delivers m' in the same regular configuration also delivers m. In the
transitional configuration, a message may be skipped only if its sender is outside the transitional membership. Source: Moser et
al., ICDCS 1994, specification 6 (no gaps) and section 2. The reference order is the one observed on the wire, so a message that
no process delivered also counts as a hole.
"""

from __future__ import annotations

from collections.abc import Iterator

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Delivered, Epoch, History, Message, Ring

PROPERTY = Property(11, "no holes")

Places = dict[Message | None, tuple[Ring, int]]
"""Each message's ring, and its position in that ring's order."""


def check(history: History) -> Iterator[Violation]:
    """Report messages that were skipped although a later one was delivered. Linear in the number of sends and deliveries."""
    places: Places = {
        sent.message: (ring, place) for ring, order in history.order_on_ring.items() for place, sent in enumerate(order)
    }
    for process, epochs in history.epochs.items():
        for epoch in epochs:
            for time, expected in _holes(history, epoch, places):
                yield PROPERTY.broken(process.node_id, time, expected)


def _holes(history: History, epoch: Epoch, places: Places) -> Iterator[tuple[float, str]]:
    order = history.order_on_ring.get(epoch.ring)
    if order is None:
        return
    delivered = {delivery.message for delivery in epoch.delivered()}
    last_regular = _furthest(epoch, epoch.regular, places)
    last = max(last_regular, _furthest(epoch, epoch.in_transition, places))
    companions = epoch.transitional.members if epoch.transitional else ()
    time = max((delivery.time for delivery in epoch.delivered()), default=0.0)
    for place in range(last + 1):
        sent = order[place]
        if sent.message in delivered or history.missed_first_fragment(epoch.process, sent):
            continue
        if place < last_regular:
            yield time, f"message {sent.message} should not be skipped before {order[last_regular].message} in ring {epoch.ring}"
        elif sent.message.sender.node_id in companions:
            expected = f"message {sent.message} of a companion should not be left out before {order[last].message}"
            yield time, f"{expected} in the transition from ring {epoch.ring}"


def _furthest(epoch: Epoch, deliveries: list[Delivered], places: Places) -> int:
    """Return the highest position in the ring's order among ``deliveries`` sent on the epoch's ring, or -1 if there are none."""
    found = [places[delivery.message] for delivery in deliveries if delivery.message in places]
    return max((place for ring, place in found if ring == epoch.ring), default=-1)
