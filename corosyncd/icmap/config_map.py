"""The configuration map: typed keys sorted in byte order, with validation, access rules and size limits.

Statuses are values of coroipc.errors.Status. Sources: cmap_set(3), cmap_inc(3), cmap_keys(8), docs/protocol/client-api.md §2.2
and §2.3, docs/protocol/configuration.md §17, docs/protocol/services.md §6.1.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Container, Iterable, Iterator

from coroipc.errors import Status
from coroipc.map_values import FORMATS, ValueType
from corosyncd.icmap.changes import KeyChange, Track
from corosyncd.icmap.rules import VOTEQUORUM_READ_ONLY_KEYS, writable_by_clients
from corosyncd.icmap.values import NO_VALUE, Value

MINIMUM_NAME_LENGTH = 3
MAXIMUM_NAME_LENGTH = 255
MAXIMUM_VALUE_LENGTH = 16384
"""The size limit for a value as submitted, in bytes. A stored string can be one byte longer once its NUL is added."""
MAXIMUM_KEYS = 65536
MAXIMUM_BYTES = 32 << 20
"""The size limit for all values together."""
KEYS_FOR_DAEMON = 8192
BYTES_FOR_DAEMON = 1 << 20
"""Capacity reserved for the daemon, so that a client that fills the map cannot block updates such as the member keys."""

_NAME = re.compile(f"[A-Za-z0-9._/:-]{{{MINIMUM_NAME_LENGTH},{MAXIMUM_NAME_LENGTH}}}")
_AFTER_NAMES = "\x7f"
"""Sorts after every valid name character, so ``prefix + _AFTER_NAMES`` is an upper bound for the names with that prefix."""

StatusAndChange = tuple[int, KeyChange | None]
"""A status, and the change to notify trackers of, which is None if nothing changed."""


def is_valid_name(name: str) -> bool:
    """Return whether a key name is valid: 3 to 255 ASCII letters, digits and ``. _ - / :``."""
    return _NAME.fullmatch(name) is not None


def stored(value: Value) -> Value | None:
    """Normalise a value for storage, or return None if its length is invalid for its type.

    A string gets a terminating NUL if it has none, and is invalid if data follows a NUL. A value of an unknown type must be
    empty.
    """
    kind, data = value
    if len(data) > MAXIMUM_VALUE_LENGTH:
        return None
    if kind == ValueType.STRING:
        end = data.find(b"\0")
        if end < 0:
            return Value(kind, bytes(data) + b"\0")
        return Value(kind, bytes(data)) if end == len(data) - 1 else None
    if kind != ValueType.BINARY:
        form = FORMATS.get(kind)
        if len(data) != (form.size if form is not None else 0):
            return None
    return Value(kind, bytes(data))


def added(value: Value, step: int) -> Value | None:
    """Add ``step`` to an integer value, wrapping at its type's width. Return None for other types."""
    if not ValueType.INT8 <= value.type <= ValueType.UINT64:
        return None
    # Two's complement addition is the same for signed and unsigned integers.
    size = len(value.data)
    total = int.from_bytes(value.data, "little") + step
    return Value(value.type, (total % (1 << 8 * size)).to_bytes(size, "little"))


class ConfigMap:
    """A map from key names to values.

    Pass ``client=True`` for changes that a client requested, which applies the read-only rules and the clients' lower limits.
    ``service_keys`` are additional names that running engines have made read-only.
    """

    def __init__(self, service_keys: Container[str] = VOTEQUORUM_READ_ONLY_KEYS) -> None:
        self._service_keys = service_keys
        self._values: dict[str, Value] = {}
        self._names: list[str] = []
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._names)

    def __contains__(self, name: object) -> bool:
        return name in self._values

    def get(self, name: str) -> Value | None:
        """Return a key's value, or None if it does not exist."""
        return self._values.get(name)

    def items(self, prefix: str = "") -> Iterator[tuple[str, Value]]:
        """Yield the keys that start with ``prefix`` and their values, in byte order.

        The map may change during iteration. Keys that are deleted before they are reached are skipped, and so are new keys.
        """
        first = bisect_left(self._names, prefix)
        last = bisect_left(self._names, prefix + _AFTER_NAMES, first)
        for name in self._names[first:last]:
            value = self._values.get(name)
            if value is not None:
                yield name, value

    def set(self, name: str, value: Value, *, client: bool) -> StatusAndChange:
        """Create or update a key, possibly changing its type. Setting the current value succeeds without a change.

        Fails with ACCESS (read-only), INVALID_PARAM (wrong length for the type), NAME_TOO_LONG (invalid name) or NO_MEMORY
        (full).
        """
        if client and not writable_by_clients(name, self._service_keys):
            return Status.ACCESS, None
        new = stored(value)
        if new is None:
            return Status.INVALID_PARAM, None
        old = self._values.get(name)
        if old == new:
            return Status.OK, None
        if old is None and not is_valid_name(name):
            return Status.NAME_TOO_LONG, None
        if not self._has_room(new, old, client):
            return Status.NO_MEMORY, None
        self._put(name, new, old)
        if old is None:
            return Status.OK, KeyChange(Track.ADD, name, new, NO_VALUE)
        return Status.OK, KeyChange(Track.MODIFY, name, new, old)

    def delete(self, name: str, *, client: bool) -> StatusAndChange:
        """Delete a key. Fails with ACCESS (read-only) or NOT_EXIST."""
        if client and not writable_by_clients(name, self._service_keys):
            return Status.ACCESS, None
        old = self._values.get(name)
        if old is None:
            return Status.NOT_EXIST, None
        self._remove(name, old)
        return Status.OK, KeyChange(Track.DELETE, name, NO_VALUE, old)

    def adjust(self, name: str, step: int, *, client: bool) -> StatusAndChange:
        """Add ``step`` to an integer key, wrapping at its width.

        Fails with ACCESS (read-only), NOT_EXIST or INVALID_PARAM (not an integer).
        """
        if client and not writable_by_clients(name, self._service_keys):
            return Status.ACCESS, None
        old = self._values.get(name)
        if old is None:
            return Status.NOT_EXIST, None
        new = added(old, step)
        if new is None:
            return Status.INVALID_PARAM, None
        self._put(name, new, old)
        return Status.OK, None if new == old else KeyChange(Track.MODIFY, name, new, old)

    def apply(self, changes: Iterable[tuple[int, str, Value, Value]]) -> None:
        """Apply the authoritative map's changes to this replica, without checks. Deleting a missing key does nothing."""
        for event, name, new, _ in changes:
            old = self._values.get(name)
            if event != Track.DELETE:
                self._put(name, new, old)
            elif old is not None:
                self._remove(name, old)

    def _has_room(self, new: Value, old: Value | None, client: bool) -> bool:
        """Return whether the change is within the limits. Shrinking a value is always allowed."""
        growth = len(new.data) - (len(old.data) if old is not None else 0)
        free_bytes = MAXIMUM_BYTES - self._bytes - (BYTES_FOR_DAEMON if client else 0)
        if growth > 0 and growth > free_bytes:
            return False
        return old is not None or len(self._names) < MAXIMUM_KEYS - (KEYS_FOR_DAEMON if client else 0)

    def _put(self, name: str, new: Value, old: Value | None) -> None:
        if old is None:
            self._names.insert(bisect_left(self._names, name), name)
            self._bytes += len(new.data)
        else:
            self._bytes += len(new.data) - len(old.data)
        self._values[name] = new

    def _remove(self, name: str, old: Value) -> None:
        del self._values[name]
        del self._names[bisect_left(self._names, name)]
        self._bytes -= len(old.data)
