"""Property 1, integrity: every delivered message was sent, and arrives unaltered.

The message was sent exactly once, before its delivery, by a member of the regular configuration in which (or in whose
transitional configuration) it is delivered. Source: Moser et al., ICDCS 1994, specification 1 (basic delivery). The time and ring
of each send are taken from the wire.
"""

from __future__ import annotations

from collections.abc import Iterator

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Delivered, Epoch, History

PROPERTY = Property(1, "integrity")


def check(history: History) -> Iterator[Violation]:
    """Report deliveries that violate integrity. Linear in the number of deliveries."""
    for process, epochs in history.epochs.items():
        for epoch in epochs:
            for delivery in epoch.delivered():
                fault = _fault(history, epoch, delivery)
                if fault:
                    yield PROPERTY.broken(process.node_id, delivery.time, fault)


def _fault(history: History, epoch: Epoch, delivery: Delivered) -> str | None:
    message = delivery.message
    submitted = history.submitted.get(message) if message else None
    if message is None or submitted is None:
        return f"{delivery.size} bytes attributed to node {delivery.originator} match no submitted message"
    if delivery.originator != message.sender.node_id:
        return f"message {message} should be attributed to its sender, not to node {delivery.originator}"
    if (delivery.size, delivery.digest) != (submitted.size, submitted.digest):
        return f"message {message} should match the {submitted.size} bytes submitted, but its {delivery.size} bytes differ"
    sent = history.sent.get(message)
    if sent is None or sent.order > delivery.order:
        return f"message {message} should have been sent before it is delivered"
    if sent.ring != epoch.ring:
        return f"message {message} was sent on ring {sent.ring} and should be delivered in it, not in {epoch.ring}"
    if message.sender.node_id not in epoch.members:
        return f"message {message} in ring {epoch.ring} should come from one of its members {epoch.members}"
    return None
