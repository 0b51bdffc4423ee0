"""Conversion between Python objects and the configuration map's typed values.

Source: cmap_overview(8), docs/protocol/client-api.md §2.2.
"""

import struct
from contextlib import suppress
from typing import NamedTuple

from coroipc.errors import InvalidParameter, MessageError
from coroipc.layouts import decode_text
from coroipc.map_values import FORMATS, ValueType

Plain = int | float | str | bytes
"""The Python types of map values."""


class Value(NamedTuple):
    """A value with its type. ``value`` is a number, text (undecodable bytes kept as surrogates) or, for BINARY, bytes."""

    kind: int
    value: Plain


def guess_type(value: Plain) -> ValueType:
    """Infer a value's type. Integers get the first of u32, i32, u64 and i64 that fits, and booleans get u8.

    Raises InvalidParameter for integers over 64 bits and for unsupported objects.
    """
    match value:
        case bool():
            return ValueType.UINT8
        case int():
            for kind in (ValueType.UINT32, ValueType.INT32, ValueType.UINT64, ValueType.INT64):
                with suppress(struct.error):
                    FORMATS[kind].pack(value)
                    return kind
            raise InvalidParameter(f"cmap value {value} needs more than 64 bits")
        case float():
            return ValueType.DOUBLE
        case str():
            return ValueType.STRING
        case bytes() | bytearray():
            return ValueType.BINARY
    raise InvalidParameter(f"cmap value of the type {type(value).__name__}")


def pack_value(value: Plain, kind: int) -> bytes:
    """Encode a value for a request; strings have no NUL. Raises InvalidParameter if the value does not fit the type."""
    form = FORMATS.get(kind)
    try:
        if form is not None:
            return form.pack(value)
    except (struct.error, OverflowError) as error:
        raise InvalidParameter(f"cmap value {value!r} as {_name(kind)}: {error}") from error
    if kind == ValueType.STRING and isinstance(value, str) and "\0" not in value:
        return value.encode("utf-8", "surrogateescape")
    if kind == ValueType.BINARY and isinstance(value, (bytes, bytearray)):
        return bytes(value)
    raise InvalidParameter(f"cmap value {value!r} as {_name(kind)}")


def unpack_value(data: bytes, kind: int) -> Plain:
    """Decode a value from the daemon. Values of unknown types are returned as bytes.

    Raises MessageError if the length does not match the type.
    """
    form = FORMATS.get(kind)
    if form is not None:
        if len(data) != form.size:
            raise MessageError(f"cmap value of {len(data)} bytes as {_name(kind)}")
        number: int | float = form.unpack(data)[0]
        return number
    if kind == ValueType.STRING:
        return decode_text(data)
    return data


def _name(kind: int) -> str:
    return ValueType(kind).name.lower() if kind in tuple(ValueType) else f"type {kind}"
