"""Matches key changes to trackers, which fire from the most to the least specific.

Trackers of the exact name fire first, newest first. Prefix trackers follow, longest prefix first and then oldest first, so
trackers of the whole map fire last.

Source: docs/protocol/services.md §6.1, docs/protocol/client-api.md §2.3.
"""

from __future__ import annotations

from collections import Counter

from coroipc.errors import Status
from corosyncd.icmap.changes import FLAGS, Track

MAXIMUM_TRACKERS = 65536
"""The limit for all clients together."""


class Trackers:
    """An index of trackers. The caller assigns their identifiers and holds any associated state."""

    def __init__(self) -> None:
        self._places: dict[int, tuple[dict[str, dict[int, int]], str]] = {}
        # name -> identifier -> event mask, in insertion order.
        self._exact: dict[str, dict[int, int]] = {}
        self._prefixes: dict[str, dict[int, int]] = {}
        # The distinct prefix lengths, longest first, and the number of prefixes of each. Matching needs one lookup per length.
        self._lengths: list[int] = []
        self._of_length: Counter[int] = Counter()

    def __len__(self) -> int:
        return len(self._places)

    def __contains__(self, identifier: object) -> bool:
        return identifier in self._places

    def add(self, identifier: int, name: str | None, flags: int) -> int:
        """Track a key or, with PREFIX, every key that starts with ``name``. Return a status.

        An empty name matches every key with PREFIX, and none without. Fails with INVALID_PARAM (unknown flags) or NO_RESOURCES
        (too many trackers). Raises ValueError if the identifier is in use.
        """
        if identifier in self._places:
            raise ValueError(f"tracker {identifier} already exists")
        if flags & ~int(FLAGS):
            return Status.INVALID_PARAM
        if len(self._places) >= MAXIMUM_TRACKERS:
            return Status.NO_RESOURCES
        table = self._prefixes if flags & Track.PREFIX else self._exact
        place = name or ""
        if table is self._prefixes and place not in table:
            self._count_length(len(place), 1)
        table.setdefault(place, {})[identifier] = flags & ~int(Track.PREFIX)
        self._places[identifier] = (table, place)
        return Status.OK

    def remove(self, identifier: int) -> bool:
        """Remove a tracker, and return whether it existed."""
        found = self._places.pop(identifier, None)
        if found is None:
            return False
        table, place = found
        del table[place][identifier]
        if not table[place]:
            del table[place]
            if table is self._prefixes:
                self._count_length(len(place), -1)
        return True

    def matching(self, name: str, event: int) -> list[int]:
        """Return the identifiers of the trackers that match a change, in firing order. ``event`` is ADD, MODIFY or DELETE."""
        exact = self._exact.get(name)
        fired = [identifier for identifier, events in reversed(exact.items()) if events & event] if exact and name else []
        for length in self._lengths:
            if length <= len(name):
                same_prefix = self._prefixes.get(name[:length])
                if same_prefix:
                    fired.extend(identifier for identifier, events in same_prefix.items() if events & event)
        return fired

    def count(self, name: str) -> int:
        """Count the trackers that cover this key, regardless of their event masks and without iterating over them."""
        lengths = (length for length in self._lengths if length <= len(name))
        return len(self._exact.get(name, ())) + sum(len(self._prefixes.get(name[:length], ())) for length in lengths)

    def _count_length(self, length: int, step: int) -> None:
        """Add ``step`` (1 or -1) to the number of tracked prefixes of this length."""
        self._of_length[length] += step
        if self._of_length[length] in (0, step):  # The last prefix of this length was removed, or the first was added.
            self._of_length = +self._of_length
            self._lengths = sorted(self._of_length, reverse=True)
