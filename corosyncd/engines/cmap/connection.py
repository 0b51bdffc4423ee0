"""What one cmap client has open, and the request of it that is being worked on."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from corosyncd.engines.engine import Client
from corosyncd.icmap.values import Value
from libcmap.messages import Map


class KeyIteration:
    """Sees keys that are added ahead of it, and survives the deletion of the key that it stands on."""

    __slots__ = ("_get", "_last", "_names", "_prefix")

    def __init__(self, names: Sequence[str], get: Callable[[str], Value | None], prefix: str) -> None:
        """``names`` are the map's, in byte order; they change below the iteration."""
        self._names = names
        self._get = get
        self._prefix = prefix
        self._last: str | None = None

    def next(self) -> tuple[str, Value] | None:
        """The next key and its value; None at the end, again and again."""
        names = self._names
        position = bisect_left(names, self._prefix) if self._last is None else bisect_right(names, self._last)
        while position < len(names) and names[position].startswith(self._prefix):
            name = names[position]
            value = self._get(name)
            if value is not None:
                self._last = name
                return name, value
            position += 1
        return None


class Snapshot:
    """The statistics as they were when somebody asked; iterations that begin together share one.

    Their values are computed: asking again at each step would cost a round trip through the executive for each key.
    """

    __slots__ = ("_names", "values")

    def __init__(self, values: Mapping[str, Value]) -> None:
        """``values`` as the executive has sent them."""
        self.values = values
        self._names: list[str] | None = None

    def iterate(self, prefix: str) -> KeyIteration:
        """An iteration over the keys with this prefix."""
        if self._names is None:
            self._names = sorted(self.values)
        return KeyIteration(self._names, self.values.get, prefix)


@dataclass(slots=True, eq=False)
class Connection:
    """A client of the cmap engine."""

    client: Client
    map: Map = Map.ICMAP
    iterations: dict[int, KeyIteration] = field(default_factory=dict)
    trackers: dict[int, int] = field(default_factory=dict)
    """Our handle -> the client's."""
    outstanding: bool = False
    """Its request waits for the executive."""
    waiting: deque[tuple[int, bytes]] = field(default_factory=deque)
    gone: bool = False
    listed: tuple[str, Value] | None = None
    """The key that an iteration returned last, at ``listed_at``. A client that lists keys reads its value next."""
    listed_at: float = 0.0
