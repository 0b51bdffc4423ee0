"""Ring messages that an engine cannot decode: counted by reason, and the log has the first of each.

Reasons are as many as an engine has functions: nothing that stands in a message makes one more.
"""

from __future__ import annotations

import struct
from collections import Counter
from typing import Final

from corosyncd.log.api import Logger

_DETAIL_LENGTH: Final = 120
"""Characters of what the log says about a message."""


class DecodeErrors:
    """``counts`` is by reason: ``unknown_function``, ``short_N`` and ``malformed_N`` for function N."""

    def __init__(self, engine: str, log: Logger) -> None:
        self.counts: Counter[str] = Counter()
        self._prefix = f"stats.services.{engine}.undecodable"
        self._log = log

    def unknown_function(self, source: int, function: int) -> None:
        """The engine has no such function."""
        self._count("unknown_function", source, f"function {function}")

    def refused(self, source: int, function: int, error: Exception) -> None:
        """The engine's decoder has raised."""
        kind = "short" if isinstance(error, struct.error) else "malformed"
        self._count(f"{kind}_{function}", source, f"function {function}: {error}")

    def keys(self) -> dict[str, int]:
        """The counts as keys of the stats map, their sum first."""
        return {self._prefix: self.counts.total()} | {f"{self._prefix}.{reason}": count for reason, count in self.counts.items()}

    def clear(self) -> None:
        """Begin at zero."""
        self.counts.clear()

    def _count(self, reason: str, source: int, detail: str) -> None:
        self.counts[reason] += 1
        if self.counts[reason] == 1:
            self._log.warning(
                "message_undecodable", node=source, reason=detail[:_DETAIL_LENGTH], counter=f"{self._prefix}.{reason}"
            )
