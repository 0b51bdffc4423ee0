"""Encodes engine link messages as msgpack lists of the form ``[number, argument, ...]``.

The peer is not trusted, because a client can corrupt an engine's memory. Every field is type-checked here, so that callers need
not check again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, get_args, get_type_hints

from msgpack import Packer, unpackb

from corosyncd.icmap.changes import KeyChange, KeyOperation
from corosyncd.icmap.values import Value
from corosyncd.link.messages import (
    ChangeKeys,
    ConnectionChanged,
    Deliver,
    Hello,
    KeysChanged,
    Multicast,
    Size,
    Statistics,
    ToEngine,
    ToExecutive,
)

Reader = Callable[[Any], Any]
"""Converts a msgpack value to a field's type. Raises TypeError or ValueError."""

# surrogateescape preserves text that is not valid UTF-8.
pack: Final[Callable[[Any], bytes]] = Packer(unicode_errors="surrogateescape").pack


def _instance_of(kind: Any) -> Reader:
    def read(value: Any) -> Any:
        if not isinstance(value, kind):
            raise TypeError(f"expected {kind}, got {type(value).__name__}")
        return value

    return read


def _size(value: Any) -> int:
    if type(value) is not int or value < 0:
        raise ValueError("expected a non-negative integer as a size")
    return value


def _tuple_of(kind: type) -> Reader:
    def read(values: Any) -> tuple[Any, ...]:
        if type(values) is not list or not all(isinstance(value, kind) for value in values):
            raise TypeError(f"expected a list of {kind}")
        return tuple(values)

    return read


def _value(kind: Any, data: Any) -> Value:
    if type(kind) is not int or type(data) is not bytes:
        raise TypeError("expected a value as a type number and bytes")
    return Value(kind, data)


def _rows(values: dict[str, Value]) -> list[tuple[str, int, bytes]]:
    """Encode a mapping as a list of rows rather than as a msgpack map.

    msgpack interns map keys, Python 3.12 never frees interned strings, and each connection adds new keys.
    """
    return [(name, value.type, value.data) for name, value in values.items()]


_text, _number, _list = _instance_of(str), _instance_of(int), _instance_of(list)
_READERS: Final[dict[Any, Reader]] = {
    int: _number,
    str: _text,
    bytes: _instance_of(bytes),
    bool: bool,
    int | None: _instance_of(int | None),
    Size: _size,
    tuple[int, ...]: _tuple_of(int),
    tuple[str, ...]: _tuple_of(str),
    tuple[tuple[int, int], ...]: lambda pairs: tuple((_number(first), _number(second)) for first, second in pairs),
    dict[str, Value]: lambda rows: {_text(name): _value(kind, data) for name, kind, data in _list(rows)},
    list[KeyChange]: lambda changes: [
        KeyChange(_number(event), _text(name), _value(kind, data), _value(old_kind, old_data))
        for event, name, kind, data, old_kind, old_data in changes
    ],
    list[KeyOperation]: lambda operations: [
        KeyOperation(_text(kind), _text(name), _value(value_kind, data), _number(step), bool(permission))
        for kind, name, value_kind, data, step, permission in operations
    ],
}
"""Readers by field type."""
_WRITERS: Final[dict[type, Callable[[Any], Sequence[Any]]]] = {
    Hello: lambda message: [message._asdict()],
    Statistics: lambda message: [message.token, _rows(message.values)],
    ConnectionChanged: lambda message: [message.added, _rows(message.values)],
    KeysChanged: lambda message: [message.confirm, [(event, name, *new, *old) for event, name, new, old in message.changes]],
    ChangeKeys: lambda message: [
        message.token,
        [(kind, name, *value, step, permission) for kind, name, value, step, permission in message.operations],
    ],
}
"""Writers for messages whose arguments are not simply their fields.

``Hello`` sends named fields: after an upgrade, a restarted engine may send fields unknown to the still running old executive.
"""


class Codec:
    """Encodes and decodes the messages of one direction."""

    def __init__(self, messages: Any, carrier: type) -> None:
        """``messages`` is a union from ``corosyncd.link.messages``, and ``carrier`` is its member that carries ring messages."""
        self._numbers = {message: number for number, message in enumerate(get_args(messages), 1)}
        self._layouts = {
            number: (message, [_READERS[hint] for hint in get_type_hints(message, include_extras=True).values()])
            for message, number in self._numbers.items()
            if message is not carrier
        }

    def encode(self, message: Any) -> bytes:
        """Encode a message as msgpack. Ring messages are not encoded this way."""
        kind = type(message)
        writer = _WRITERS.get(kind)
        return pack([self._numbers[kind], *(message if writer is None else writer(message))])

    def decode(self, content: bytes) -> Any:
        """Decode the output of ``encode``. Raises ValueError if it is malformed."""
        try:
            entry = unpackb(content, unicode_errors="surrogateescape")
            kind, readers = self._layouts[entry[0]]
            if kind is Hello:
                entry = [0, *[entry[1][name] for name in Hello._fields]]
            if len(entry) != 1 + len(readers):
                raise ValueError(f"{kind.__name__} has {len(readers)} fields")
            return kind(*[read(entry[index + 1]) for index, read in enumerate(readers)])
        except (LookupError, TypeError, ValueError) as error:
            raise ValueError(f"a frame entry is not a valid message: {error!r}") from error


TO_ENGINE: Final = Codec(ToEngine, Deliver)
TO_EXECUTIVE: Final = Codec(ToExecutive, Multicast)
