"""Accounts for the memory of the events that are queued for one user's clients."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

REFERENCE_SIZE: Final = 8
"""The size, in bytes, of a queue's reference to an event."""


class QueuedEvents:
    """The memory used by one user's queued events.

    Several queues may share an event. Its size is counted once, plus ``REFERENCE_SIZE`` for each additional queue.
    """

    def __init__(self) -> None:
        self.size = 0
        self._references: dict[int, int] = {}
        """The number of queue references to each event, keyed by its ``id``, which is stable while the event is queued."""

    def add(self, events: Iterable[bytes]) -> None:
        """Count events that were added to a queue."""
        references = self._references
        for event in events:
            key = id(event)
            count = references.get(key, 0)
            references[key] = count + 1
            self.size += REFERENCE_SIZE if count else len(event)

    def remove(self, events: Iterable[bytes]) -> None:
        """Stop counting events that have left a queue."""
        references = self._references
        for event in events:
            key = id(event)
            count = references.pop(key) - 1
            if count:
                references[key] = count
            self.size -= REFERENCE_SIZE if count else len(event)
