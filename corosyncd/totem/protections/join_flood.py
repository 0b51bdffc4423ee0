"""Limits the joins that are processed per sender, so that a flood cannot starve the token."""

from __future__ import annotations

from typing import Final

from corosyncd.totem import wire

JOIN_SPAN: Final = 0.1
"""Seconds over which each sender's joins are counted."""
REPEATED_JOINS: Final = 50
"""Joins per ``JOIN_SPAN`` above which duplicates are dropped. A gathering node sends two, plus one per change of its sets."""
JOINS_AT_MOST: Final = 400
"""Joins per ``JOIN_SPAN`` above which all are dropped. This is enough for the largest ring when all its nodes start together."""
_SENDER: Final = slice(wire.MEMB_JOIN.offsets["system_from"], wire.MEMB_JOIN.offsets["system_from"] + 4)


class JoinFlood:
    """Counts each sender's joins."""

    def __init__(self) -> None:
        self._counts: dict[bytes, tuple[int, bytes]] = {}
        """The number of joins in the current ``JOIN_SPAN`` and the last join, keyed by the raw bytes of the sender's id."""
        self._until = 0.0

    def drops(self, frame: bytes, now: float) -> bool:
        """Count a join against its sender; return whether to drop it as part of a flood."""
        if now >= self._until:
            self._counts.clear()
            self._until = now + JOIN_SPAN
        sender = frame[_SENDER]
        if sender not in self._counts and len(self._counts) >= wire.MAXIMUM_NODES:
            sender = b""  # A flood with forged sender ids shares one counter.
        count, last = self._counts.get(sender, (0, b""))
        self._counts[sender] = (count + 1, frame)
        return count >= REPEATED_JOINS and (frame == last or count >= JOINS_AT_MOST)
