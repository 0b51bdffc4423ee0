"""Property 7, self-delivery: a process delivers its own messages.

Unless it fails, it delivers each one in the configuration in which it was sent, or in the transitional configuration that
follows. Source: Moser et al., ICDCS 1994, specification 3.
"""

from __future__ import annotations

from collections.abc import Iterator

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import Epoch, History

PROPERTY = Property(7, "self-delivery")


def check(history: History) -> Iterator[Violation]:
    """Report messages that a surviving sender never delivered. Linear in the number of events."""
    for process, epochs in history.epochs.items():
        for epoch in epochs:
            if epoch.failed or (epoch.next_ring is None and not _settled(history, epoch)):
                continue
            delivered = {delivery.message for delivery in epoch.delivered()}
            for sent in epoch.sent:
                if sent.message not in delivered:
                    expected = f"message {sent.message} should have been delivered by its sender in ring {epoch.ring}"
                    yield PROPERTY.broken(process.node_id, sent.time, expected)


def _settled(history: History, epoch: Epoch) -> bool:
    """Return whether all queues drained at the end of the run, so that messages sent in the last configuration could arrive."""
    return history.quiet is not None and history.quiet.drained_at is not None
