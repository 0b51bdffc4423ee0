"""The per-client state of the cmap engine: iterations, trackers and queued requests."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from coroipc.layouts import encode_text
from corosyncd.engines.engine import Client
from corosyncd.icmap.values import Value
from libcmap.messages import ROW, Map


class KeyIteration:
    """An iterator over a changing map. It sees keys added after its position, and survives the deletion of its current key."""

    __slots__ = ("_get", "_last", "_names", "_prefix")

    def __init__(self, names: Sequence[str], get: Callable[[str], Value | None], prefix: str) -> None:
        """``names`` is the map's sorted key list, which may change during the iteration."""
        self._names = names
        self._get = get
        self._prefix = prefix
        self._last: str | None = None

    def next(self) -> tuple[str, Value] | None:
        """Return the next key and its value, or None at the end."""
        for item in self._remaining():
            self._last = item[0]
            return item
        return None

    def next_rows(self, room: int) -> tuple[bytes, dict[str, Value]]:
        """Return as many of the next keys and values as fit into ``room`` bytes, both encoded and as they are."""
        parts: list[bytes] = []
        items: dict[str, Value] = {}
        pack, head_size = ROW.pack, ROW.size
        for name, value in self._remaining():
            key = encode_text(name)
            room -= head_size + len(key) + len(value.data)
            if room < 0:
                break
            parts.append(pack(len(key), value.type, len(value.data)) + key + value.data)
            self._last, items[name] = name, value
        return b"".join(parts), items

    def _remaining(self) -> Iterator[tuple[str, Value]]:
        names = self._names
        position = bisect_left(names, self._prefix) if self._last is None else bisect_right(names, self._last)
        while position < len(names) and names[position].startswith(self._prefix):
            value = self._get(names[position])
            if value is not None:
                yield names[position], value
            position += 1


class Snapshot:
    """A point-in-time copy of the statistics, shared by iterations that start together.

    Statistics are computed on demand, so fetching them at each step would cost one round trip to the executive per key.
    """

    __slots__ = ("_names", "values")

    def __init__(self, values: Mapping[str, Value]) -> None:
        self.values = values
        self._names: list[str] | None = None

    def iterate(self, prefix: str) -> KeyIteration:
        """Return an iteration over the keys that start with ``prefix``."""
        if self._names is None:
            self._names = sorted(self.values)
        return KeyIteration(self._names, self.values.get, prefix)


@dataclass(slots=True, eq=False)
class CmapConnection:
    """A client of the cmap engine."""

    client: Client
    map: Map = Map.ICMAP
    iterations: dict[int, KeyIteration] = field(default_factory=dict)
    trackers: dict[int, int] = field(default_factory=dict)
    """Maps the daemon's tracker handles to the client's."""
    outstanding: bool = False
    """Whether the client's current request is waiting for the executive."""
    waiting: deque[tuple[int, bytes]] = field(default_factory=deque)
    gone: bool = False
    listed: dict[str, Value] = field(default_factory=dict)
    """What an iteration last returned, at ``listed_at``. It is cached because clients usually get those values next."""
    listed_at: float = 0.0
