"""The state machine of the replicated dictionary, and the encoding of its commands."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final, NamedTuple

from coroipc.errors import NameTooLong
from libcpg.replication.wire import NUMBER, pack_list, unpack_list

KEY_LIMIT: Final = 4096
"""Bytes of a key in UTF-8."""
DICTIONARY_LIMIT: Final = 512 << 20
"""Bytes of all keys and values, plus 8 per key. It keeps the snapshot transferable."""

SUCCEEDED: Final = b"\1"
_COMMAND: Final = struct.Struct("<Hii")
"""Lengths of the key, the expected value and the new value, which follow."""
_ABSENT: Final = -1
_ANY: Final = -2


class Change(NamedTuple):
    """A key was set or deleted."""

    key: str
    value: bytes | None
    """None if the key was deleted."""
    previous: bytes | None
    """None if the key is new."""
    revision: int
    """Counts the dictionary's changes, and is the same on all replicas."""


def write_command(key: str, value: bytes | None) -> bytes:
    """Encode setting a key, or deleting it if ``value`` is None. The result is SUCCEEDED if the key existed."""
    return _command(key, _ANY, b"", value)


def swap_command(key: str, expected: bytes | None, value: bytes | None) -> bytes:
    """Encode a compare-and-set, in which None means absent. The result is SUCCEEDED if the key had the expected value."""
    return _command(key, _length(expected), expected or b"", value)


def _length(value: bytes | None) -> int:
    if value is not None and not isinstance(value, bytes):
        raise TypeError(f"expected a value as bytes, got {type(value).__name__}")
    return _ABSENT if value is None else len(value)


def _command(key: str, expected_length: int, expected: bytes, value: bytes | None) -> bytes:
    if not isinstance(key, str):
        raise TypeError(f"expected a key as str, got {type(key).__name__}")
    name = key.encode()
    if len(name) > KEY_LIMIT:
        raise NameTooLong(f"a key of {len(name)} bytes, expected at most {KEY_LIMIT}")
    return b"".join([_COMMAND.pack(len(name), expected_length, _length(value)), name, expected, value or b""])


class DictionaryState:
    """Text keys with byte values. Calls each of ``observers`` with every Change."""

    def __init__(self) -> None:
        self.data: dict[str, bytes] = {}
        self.revision = 0
        self.observers: tuple[Callable[[Change], object], ...] = ()
        self._size = 0

    def apply(self, command: bytes) -> bytes:
        key_length, expected_length, value_length = _COMMAND.unpack_from(command)
        start = _COMMAND.size + key_length
        key = command[_COMMAND.size : start].decode()
        previous = self.data.get(key)
        if expected_length != _ANY:
            if previous != (None if expected_length == _ABSENT else command[start : start + expected_length]):
                return b""
            start += max(expected_length, 0)
        value = None if value_length == _ABSENT else command[start:]
        size = self._size + (0 if value is None else 8 + key_length + len(value))
        size -= 0 if previous is None else 8 + key_length + len(previous)
        if size > DICTIONARY_LIMIT:
            raise ValueError(f"the dictionary would exceed {DICTIONARY_LIMIT} bytes")
        if value is not None or previous is not None:
            self._size = size
            self.revision += 1
            if value is None:
                del self.data[key]
            else:
                self.data[key] = value
            if self.observers:
                self._notify(Change(key, value, previous, self.revision))
        return b"" if expected_length == _ANY and previous is None else SUCCEEDED

    def snapshot(self) -> bytes:
        return pack_list([NUMBER.pack(self.revision), *map(str.encode, self.data), *self.data.values()])

    def restore(self, snapshot: bytes) -> None:
        """Replace the data. Observers get the net change of each key, since the individual changes are gone."""
        items = unpack_list(snapshot)
        values = 1 + len(items) // 2
        before, self.data = self.data, dict(zip(map(bytes.decode, items[1:values]), items[values:], strict=True))
        (self.revision,) = NUMBER.unpack(items[0])
        self._size = len(snapshot) - len(pack_list(items[:1]))
        for key in sorted(before.keys() | self.data.keys()) if self.observers else ():
            if before.get(key) != self.data.get(key):
                self._notify(Change(key, self.data.get(key), before.get(key), self.revision))

    def _notify(self, change: Change) -> None:
        for observer in self.observers:
            observer(change)
