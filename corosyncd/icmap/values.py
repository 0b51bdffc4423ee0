"""Typed values of the configuration map, stored in their IPC encoding.

Types and lengths: cmap_keys(8), docs/protocol/client-api.md §2.2.
"""

from __future__ import annotations

from typing import NamedTuple

from coroipc.map_values import FORMATS, ValueType


class Value(NamedTuple):
    """A value's type and encoded bytes. A string includes its terminating NUL."""

    type: int
    data: bytes

    def python(self) -> int | float | str | bytes:
        """Return the value as a number, bytes or text. Undecodable bytes in text become surrogates."""
        form = FORMATS.get(self.type)
        if form is not None:
            number: int | float = form.unpack(self.data)[0]
            return number
        if self.type == ValueType.STRING:
            return self.data.split(b"\0", 1)[0].decode("utf-8", "surrogateescape")
        return self.data


def integer_of(value: Value | None, default: int) -> int:
    """Return a key's integer value, or ``default`` if it is missing or has another type."""
    plain = value.python() if value is not None else default
    return plain if isinstance(plain, int) else default


def text_of(value: Value | None) -> str:
    """Return a key's string value, or "" if it is missing or has another type."""
    plain = value.python() if value is not None else ""
    return plain if isinstance(plain, str) else ""


NO_VALUE = Value(ValueType.NONE, b"")


def number(kind: ValueType, value: int | float) -> Value:
    """Encode a number as a fixed-size type. Raises struct.error if it does not fit."""
    return Value(kind, FORMATS[kind].pack(value))


def text(value: str) -> Value:
    """Encode a string."""
    return Value(ValueType.STRING, value.encode("utf-8", "surrogateescape") + b"\0")


def uint8(value: int) -> Value:
    """Encode a u8."""
    return number(ValueType.UINT8, value)


def uint16(value: int) -> Value:
    """Encode a u16."""
    return number(ValueType.UINT16, value)


def int32(value: int) -> Value:
    """Encode an i32."""
    return number(ValueType.INT32, value)


def uint32(value: int) -> Value:
    """Encode a u32."""
    return number(ValueType.UINT32, value)


def counter32(value: int) -> Value:
    """Encode a u32, wrapping as in C. Use this for counters and measurements, since ``uint32`` raises on overflow."""
    return number(ValueType.UINT32, value & 0xFFFFFFFF)


def uint64(value: int) -> Value:
    """Encode a u64."""
    return number(ValueType.UINT64, value)
