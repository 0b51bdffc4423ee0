"""Counts the ring messages that an engine cannot decode, and logs the first for each reason.

The number of reasons depends only on the engine's functions, so message contents cannot make it grow.
"""

from __future__ import annotations

import struct
from collections import Counter
from typing import Final

from corosyncd.log.api import Logger

_DETAIL_LENGTH: Final = 120
"""Maximum characters of detail logged about a message."""


class DecodeErrors:
    """Counts decoding errors by reason: ``unknown_function``, and ``short_N`` or ``malformed_N`` for function N."""

    def __init__(self, engine: str, log: Logger) -> None:
        self.counts: Counter[str] = Counter()
        self._prefix = f"stats.services.{engine}.undecodable"
        self._log = log

    def unknown_function(self, source: int, function: int) -> None:
        """Count a message for a function that the engine does not have."""
        self._count("unknown_function", source, f"function {function}")

    def refused(self, source: int, function: int, error: Exception) -> None:
        """Count a message that the engine's decoder rejected with ``error``."""
        kind = "short" if isinstance(error, struct.error) else "malformed"
        self._count(f"{kind}_{function}", source, f"function {function}: {error}")

    def keys(self) -> dict[str, int]:
        """Return the total and the individual counts as keys of the stats map."""
        return {self._prefix: self.counts.total()} | {f"{self._prefix}.{reason}": count for reason, count in self.counts.items()}

    def clear(self) -> None:
        """Reset the counts."""
        self.counts.clear()

    def _count(self, reason: str, source: int, detail: str) -> None:
        self.counts[reason] += 1
        if self.counts[reason] == 1:
            self._log.warning(
                "message_undecodable", node=source, reason=detail[:_DETAIL_LENGTH], counter=f"{self._prefix}.{reason}"
            )
