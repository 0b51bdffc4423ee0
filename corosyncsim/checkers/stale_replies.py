"""Property 26: engines stop answering clients when their executive stops, as a hung Corosync daemon does.

Source: docs/reference/failover.md.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from corosyncsim.checkers.violation import Property, Violation
from corosyncsim.record.history import History

PROPERTY = Property(26, "stale replies")
GRACE: Final = 0.5
"""Seconds for which an engine may keep replying after it has read the executive's last frame."""


def check(history: History) -> Iterator[Violation]:
    """Report engines that replied after the executive had been silent for longer than ``GRACE``."""
    silences = history.services.longest_silences if history.services else {}
    for (node, engine), (silence, time) in silences.items():
        if silence > GRACE:
            yield PROPERTY.broken(node, time, f"{engine} should not answer: the executive has been silent for {silence:.3f} s")
