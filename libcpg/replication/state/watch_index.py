"""Finds the watches of a key without visiting the others.

The watched prefixes form a tree, in which each is below the longest watched prefix that it starts with. The prefixes of one level
are sorted, and none starts with another. So only the last one that is not greater than a key can match it, and a binary search
per level finds all matches.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from typing import Any
from weakref import ref

from libcpg.replication.state.sorted_items import end_of_prefix


class _Prefix(str):
    """A node of the tree. As a string, it can be searched for without a key function."""

    __slots__ = ("longer", "watches")

    longer: list[_Prefix]
    watches: dict[ref[Any], None]


class WatchIndex(dict[ref[Any], object]):
    """Weak references to the open watches. Each maps to an object that is kept alive for as long as the watch.

    A watch can end in any thread, or in the garbage collector, and a signal handler can interrupt ``add`` with another. So the
    changes of the tree are queued, and only the thread that has the state machine makes them.
    """

    def __init__(self) -> None:
        self._shortest: list[_Prefix] = []
        self._changed: deque[tuple[ref[Any], str]] = deque()
        self._is_updating = False

    def add(self, watch: ref[Any], prefix: str, kept: object) -> None:
        self[watch] = kept
        self._changed.append((watch, prefix))
        self._update()

    def discard(self, watch: ref[Any], prefix: str) -> None:
        """Remove a watch if it is still open. Any thread may call this."""
        if self.pop(watch, None) is not None:
            self._changed.append((watch, prefix))

    def of_key(self, key: str) -> list[ref[Any]]:
        """Return the watches whose prefix the key starts with."""
        if self._changed:
            self._update()
        found: list[ref[Any]] = []
        level = self._shortest
        while (index := bisect_right(level, key)) and key.startswith(node := level[index - 1]):
            found += node.watches
            level = node.longer
        return found

    def _update(self) -> None:
        if self._is_updating:
            return
        try:
            self._is_updating = True
            while self._changed:
                self._index(*self._changed.popleft())
        finally:
            self._is_updating = False

    def _index(self, watch: ref[Any], prefix: str) -> None:
        """Enter a watch into the tree if it is open, and otherwise remove it."""
        level, index = self._node(prefix)
        node = level[index]
        if watch in self:
            node.watches[watch] = None
        else:
            node.watches.pop(watch, None)
            if not node.watches:
                level[index : index + 1] = node.longer

    def _node(self, prefix: str) -> tuple[list[_Prefix], int]:
        """Return the level and the index of a prefix, which is added if necessary."""
        level = self._shortest
        while (index := bisect_right(level, prefix)) and prefix.startswith(level[index - 1]):
            if prefix == level[index - 1]:
                return level, index - 1
            level = level[index - 1].longer
        node = _Prefix(str.__str__(prefix))  # An Enum's own __str__ would give its name.
        end = end_of_prefix(level, prefix, index)
        node.watches, node.longer = {}, level[index:end]
        level[index:end] = [node]
        return level, index
