"""The value types and change types of the configuration map, shared by the cmap engine and its clients.

Source: cmap_keys(8), cmap_track_add(3), docs/protocol/client-api.md §2.2 and §2.3.
"""

from __future__ import annotations

import struct
from enum import IntEnum, IntFlag
from typing import Final


class ValueType(IntEnum):
    """cmap_value_types_t; 0 stands for "no value" in notifications."""

    NONE = 0
    INT8 = 1
    UINT8 = 2
    INT16 = 3
    UINT16 = 4
    INT32 = 5
    UINT32 = 6
    INT64 = 7
    UINT64 = 8
    FLOAT = 9
    DOUBLE = 10
    STRING = 11
    BINARY = 12


# Native byte order: values never leave the host.
FORMATS: Final[dict[int, struct.Struct]] = {
    ValueType.INT8: struct.Struct("=b"),
    ValueType.UINT8: struct.Struct("=B"),
    ValueType.INT16: struct.Struct("=h"),
    ValueType.UINT16: struct.Struct("=H"),
    ValueType.INT32: struct.Struct("=i"),
    ValueType.UINT32: struct.Struct("=I"),
    ValueType.INT64: struct.Struct("=q"),
    ValueType.UINT64: struct.Struct("=Q"),
    ValueType.FLOAT: struct.Struct("=f"),
    ValueType.DOUBLE: struct.Struct("=d"),
}
"""The formats of all fixed-size types, that is, all but STRING and BINARY."""


class Track(IntFlag):
    """Bits of a tracker's type; DELETE, MODIFY and ADD are also the values of a notification's event field."""

    DELETE = 1
    MODIFY = 2
    ADD = 4
    PREFIX = 8
