"""The encoding of the dictionary's commands.

A *plain* command sets or deletes one key, optionally only if the key has an expected value. An *extended* command adds locks,
ephemeral keys, conditions on a key's revision and updates of several keys (see ``Operation``).
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Mapping
from enum import IntEnum
from typing import Any, Final

from coroipc.errors import InvalidParameter, NameTooLong
from libcpg.replication.protocol.wire import NUMBER, pack_list, unpack_list
from libcpg.replication.state.lock_table import Owner

KEY_LIMIT: Final = 4096
"""The maximum length of a key in UTF-8 bytes."""
SUCCEEDED: Final = b"\1"
NOT_HELD: Final = b"\2"
"""The result of a write whose lock condition did not hold."""
COMMAND: Final = struct.Struct("<Hii")
"""Lengths of the key, the expected value and the new value, which follow."""
ABSENT: Final = -1
"""In place of a length: the key is expected to be absent, or is to be deleted."""
ANY: Final = -2
"""In place of the expected value's length: the write does not depend on the current value."""
ESCAPE: Final = COMMAND.pack(1, ANY, ABSENT) + b"\xff"
"""The prefix of an extended command. As a plain command, it would have a key that is not UTF-8."""
EXTENDED: Final = struct.Struct("<BIQQQ")
"""The header of an extended command: the operation, an owner, a request number, and an epoch or revision.

A lock's name, another command, or the list of an UPDATE follows.
"""
_VALUE, _NONE, _REVISION = b"=", b"-", b"#"
"""The first byte of a key in an UPDATE, which says what the next item is."""

Condition = bytes | int | None
"""What an update expects of a key: this value, this revision, or that it is absent."""


class Operation(IntEnum):
    """The operations of extended commands."""

    UPGRADE = 0
    """Enables the operations up to EXPIRE, and with request number 1 also the later ones."""
    WRITE = 1
    """A write. An owner makes the key ephemeral, and request number 1 makes the write conditional on the key's revision."""
    ACQUIRE = 2
    RELEASE = 3
    EXPIRE = 4
    TRY = 5
    LOCK_CONDITION = 6
    """Another command, which is applied only if the owner's request holds its lock."""
    UPDATE = 7
    """Several writes, if all conditions hold. The request number counts the conditions, and an owner makes the keys ephemeral."""


_LOCK_CONDITION: Final = ESCAPE + bytes([Operation.LOCK_CONDITION])


# An application's keys and values arrive as ``object``, or compiled code would refuse a wrong type with an error of its own.
def write_command(key: object, value: object) -> bytes:
    """Encode setting a key, or deleting it if ``value`` is None. The result is SUCCEEDED if the key existed."""
    return _command(key, ANY, b"", value)


def swap_command(key: object, expected: object, value: object) -> bytes:
    """Encode a compare-and-set, in which None means absent. The result is SUCCEEDED if the key had the expected value."""
    data = _checked_value(expected)
    return _command(key, _length(data), data or b"", value)


def update_command(writes: Mapping[Any, object], expected: Mapping[Any, object], owner: Owner) -> bytes:
    """Encode an UPDATE, as a list of alternating keys and values. The result is SUCCEEDED if the conditions held."""
    items: list[bytes] = []
    for key, condition in expected.items():
        if isinstance(condition, int) and not isinstance(condition, bool):
            items += _REVISION + encode_key(key), NUMBER.pack(checked_revision(condition))
        else:
            items += _pair(key, condition)
    conditions = len(items) // 2
    for key, value in writes.items():
        items += _pair(key, value)
    return extended_command(Operation.UPDATE, owner, conditions, 0, pack_list(items))


def decode_update(conditions: int, rest: bytes) -> tuple[dict[str, Condition], dict[str, bytes | None]]:
    """Return the conditions and the writes of an UPDATE. Raises MALFORMED."""
    items = unpack_list(rest)
    expected: dict[str, Condition] = {}
    writes: dict[str, bytes | None] = {}
    if len(items) % 2:
        raise ValueError("an update ends with a key")
    for index in range(0, len(items), 2):
        head, body = items[index], items[index + 1]
        key, value = head[1:].decode(), None if head.startswith(_NONE) else body
        if index < 2 * conditions:
            expected[key] = NUMBER.unpack(body)[0] if head.startswith(_REVISION) else value
        else:
            writes[key] = value
    return expected, writes


def extended_command(operation: Operation, owner: Owner, number: int, counter: int, rest: bytes) -> bytes:
    """Encode an extended command.

    ``number`` is the owner's request number, or a flag for UPGRADE and WRITE. ``counter`` is an epoch for a lock, or the
    expected revision for WRITE. ``rest`` is the name of the lock, or the command to wrap.
    """
    return ESCAPE + EXTENDED.pack(operation, *owner, number, counter) + rest


def effect(command: bytes) -> tuple[dict[str, Condition], dict[str, bytes | None], bool]:
    """Return a command's conditions and writes, and whether they are ephemeral. Lock conditions are ignored.

    Raises MALFORMED.
    """
    revision, is_ephemeral = None, False
    while command.startswith(ESCAPE):
        operation, node, _, number, counter = EXTENDED.unpack_from(command, len(ESCAPE))
        command = command[len(ESCAPE) + EXTENDED.size :]
        if operation == Operation.UPDATE:
            return *decode_update(number, command), bool(node)
        if operation == Operation.WRITE:
            revision, is_ephemeral = counter if number else None, bool(node)
        elif operation != Operation.LOCK_CONDITION:
            return {}, {}, False
    key_length, expected_length, value_length = COMMAND.unpack_from(command)
    start = COMMAND.size + key_length
    key, end = command[COMMAND.size : start].decode(), start + max(expected_length, 0)
    expected: dict[str, Condition] = {} if revision is None else {key: revision}
    if expected_length != ANY:
        expected[key] = None if expected_length == ABSENT else command[start:end]
    return expected, {key: None if value_length == ABSENT else command[end:]}, is_ephemeral


def written_keys(command: bytes, result: bytes) -> dict[str, bool]:
    """Return the keys that an applied command has set or deleted, each with whether it has become ephemeral.

    ``result`` is what ``apply`` returned.
    """
    expected, writes, is_ephemeral = effect(command)
    if result != SUCCEEDED and (result or expected):
        return {}
    return {key: is_ephemeral and value is not None for key, value in writes.items()}


def required_request_numbers(command: bytes) -> Iterator[int]:
    """Yield the numbers of the lock requests that a command's lock conditions name."""
    start = 0
    while command.startswith(_LOCK_CONDITION, start) and len(command) >= start + len(ESCAPE) + EXTENDED.size:
        yield EXTENDED.unpack_from(command, start + len(ESCAPE))[3]
        start += len(ESCAPE) + EXTENDED.size


def encode_key(key: object) -> bytes:
    """Encode a key. Raises TypeError, NameTooLong."""
    name = str.encode(checked_key(key))  # Reads would not use a subclass's own method.
    if len(name) > KEY_LIMIT:
        raise NameTooLong(f"a key of {len(name)} bytes, expected at most {KEY_LIMIT}")
    return name


def checked_key(key: object) -> str:
    """Return the argument if it is text. Raises TypeError."""
    if not isinstance(key, str):
        raise TypeError(f"expected a key as str, got {type(key).__name__}")
    return key


def checked_revision(revision: object) -> int:
    """Return the argument if it can be a revision. Raises InvalidParameter."""
    if not isinstance(revision, int) or not 0 <= revision < 1 << 64:
        raise InvalidParameter(f"revision: expected that of an Entry, or 0, got {revision!r}")
    return revision


def _checked_value(value: object) -> bytes | None:
    if value is not None and not isinstance(value, bytes):
        raise TypeError(f"expected a value as bytes, got {type(value).__name__}")
    return value


def _pair(key: object, value: object) -> tuple[bytes, bytes]:
    data = _checked_value(value)
    return (_NONE if data is None else _VALUE) + encode_key(key), data or b""


def _length(value: bytes | None) -> int:
    """Return a value's length for a command's header, or ``ABSENT`` for None."""
    return ABSENT if value is None else len(value)


def _command(key: object, expected_length: int, expected: bytes, value: object) -> bytes:
    name, data = encode_key(key), _checked_value(value)
    return b"".join([COMMAND.pack(len(name), expected_length, _length(data)), name, expected, data or b""])
