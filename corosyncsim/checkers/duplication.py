"""Property 2, no duplication: a process delivers a message at most once, and all deliver it in the same configuration.

Source: Moser et al., ICDCS 1994, specification 1 (a message is sent in one configuration, and delivered once, either in that
configuration or in its transitional one).
"""

from __future__ import annotations

from collections.abc import Iterator

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import History, Message, Ring
from corosyncsim.record.process import Process

PROPERTY = Property(2, "no duplication")


def check(history: History) -> Iterator[Violation]:
    """Report duplicate deliveries, and deliveries in a second configuration. Linear in the number of deliveries."""
    ring_of: dict[Message, tuple[Ring, Process]] = {}
    for process, epochs in history.epochs.items():
        seen: set[Message] = set()
        for epoch in epochs:
            for delivery in epoch.delivered():
                message = delivery.message
                if message is None:
                    continue
                if message in seen:
                    yield PROPERTY.broken(process.node_id, delivery.time, f"message {message} should be delivered only once")
                seen.add(message)
                ring, first = ring_of.setdefault(message, (epoch.ring, process))
                if ring != epoch.ring:
                    expected = f"message {message} should be delivered in ring {ring}, as it was by {first}, not in {epoch.ring}"
                    yield PROPERTY.broken(process.node_id, delivery.time, expected)
