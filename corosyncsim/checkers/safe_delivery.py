"""Property 12, safe delivery: if one process delivers a message as safe, every member delivers it or fails.

A safe message delivered in a transitional configuration is guaranteed only to that configuration's members, which property 8
checks. This checker requires that all of them mark it as transitional. Source: Moser et al., ICDCS 1994, specification 7.
"""

from __future__ import annotations

from collections.abc import Iterator

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Epoch, History, Message, Ring

PROPERTY = Property(12, "safe delivery")


def check(history: History) -> Iterator[Violation]:
    """Report safe deliveries that are marked wrongly or missing at another member. Linear in the number of deliveries."""
    safe = {message for message, submitted in history.submitted.items() if submitted.safe}
    by_ring: dict[Ring, list[Epoch]] = {}
    for epochs in history.epochs.values():
        for epoch in epochs:
            by_ring.setdefault(epoch.ring, []).append(epoch)
            yield from _wrong_marks(history, epoch, safe)
    for epochs in by_ring.values():
        yield from _missing_deliveries(epochs, safe)


def _wrong_marks(history: History, epoch: Epoch, safe: set[Message]) -> Iterator[Violation]:
    for transitional, deliveries in ((False, epoch.regular), (True, epoch.in_transition)):
        for delivery in deliveries:
            sent = history.sent.get(delivery.message) if delivery.message else None
            if sent and delivery.marked != (sent.message in safe and (transitional or sent.begun_on != sent.ring)):
                expected = f"message {sent.message} should {'not ' if delivery.marked else ''}be marked as transitional"
                yield PROPERTY.broken(epoch.process.node_id, delivery.time, expected)


def _missing_deliveries(epochs: list[Epoch], safe: set[Message]) -> Iterator[Violation]:
    """Check the safe deliveries in ``epochs``, which all belong to one regular configuration."""
    delivered = [{delivery.message for delivery in epoch.delivered()} for epoch in epochs]
    transitional = [{delivery.message for delivery in epoch.in_transition} for epoch in epochs]
    for epoch in epochs:
        for delivery in epoch.regular:
            if delivery.marked or delivery.message not in safe:
                continue
            for other, has, late in zip(epochs, delivered, transitional, strict=True):
                if other.next_ring is not None and delivery.message not in has:
                    expected = f"safe message {delivery.message} should be delivered in {epoch.ring} by {other.process} too"
                elif other.next_ring is not None and other.next_ring == epoch.next_ring and delivery.message in late:
                    expected = (
                        f"safe message {delivery.message} should be regular at {other.process}, which moved to the same ring"
                    )
                else:
                    continue
                yield PROPERTY.broken(epoch.process.node_id, delivery.time, expected)
