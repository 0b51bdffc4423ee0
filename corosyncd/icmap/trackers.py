"""Which trackers a change concerns, and in what order they fire: from the most to the least specific.

Exact names come first, newest tracker first; then prefixes, longer before shorter and oldest first on the same prefix; trackers
of everything come last. Source: docs/protocol/services.md §6.1, docs/protocol/client-api.md §2.3.
"""

from __future__ import annotations

from collections import Counter

from coroipc.errors import Status
from corosyncd.icmap.changes import FLAGS, Track

MAXIMUM_TRACKERS = 65536
"""Of all clients together."""


class Trackers:
    """Trackers by identifier; the caller chooses identifiers and keeps what belongs to them."""

    def __init__(self) -> None:
        """No trackers."""
        self._places: dict[int, tuple[dict[str, dict[int, int]], str]] = {}
        # name -> identifier -> wanted events; dictionaries keep the order of addition.
        self._exact: dict[str, dict[int, int]] = {}
        self._prefixes: dict[str, dict[int, int]] = {}
        # Distinct lengths of the tracked prefixes, longest first (one lookup for each finds every match), and how many have them.
        self._lengths: list[int] = []
        self._of_length: Counter[int] = Counter()

    def __len__(self) -> int:
        return len(self._places)

    def __contains__(self, identifier: object) -> bool:
        return identifier in self._places

    def add(self, identifier: int, name: str | None, flags: int) -> int:
        """Track a key, or with PREFIX every key that begins with ``name``; no name with PREFIX tracks everything.

        No name without PREFIX is accepted and never fires. Returns a status: INVALID_PARAM for unknown flags, NO_RESOURCES at
        the limit. Raises ValueError where the identifier is in use.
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
        """Forget a tracker; False where there is none."""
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
        """Identifiers of the trackers that a change of this key fires, in firing order; ``event`` is ADD, MODIFY or DELETE."""
        exact = self._exact.get(name)
        fired = [identifier for identifier, events in reversed(exact.items()) if events & event] if exact and name else []
        for length in self._lengths:
            if length <= len(name):
                same_prefix = self._prefixes.get(name[:length])
                if same_prefix:
                    fired.extend(identifier for identifier, events in same_prefix.items() if events & event)
        return fired

    def count(self, name: str) -> int:
        """How many trackers there are of this key, whatever changes they want: without looking at each."""
        lengths = (length for length in self._lengths if length <= len(name))
        return len(self._exact.get(name, ())) + sum(len(self._prefixes.get(name[:length], ())) for length in lengths)

    def _count_length(self, length: int, step: int) -> None:
        """One prefix of this length more, or less."""
        self._of_length[length] += step
        if self._of_length[length] in (0, step):  # the last one has gone, or the first one has come
            self._of_length = +self._of_length
            self._lengths = sorted(self._of_length, reverse=True)
