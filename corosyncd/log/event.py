"""A log event as a plain value, which the packages without I/O return to their driver."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice
from math import isfinite
from types import MappingProxyType
from typing import Any, Final, NamedTuple

MAXIMUM_FIELDS: Final = 32
MAXIMUM_FIELD_LENGTH: Final = 512
"""Maximum characters in a string field, or items in a list field."""
MAXIMUM_NAME_LENGTH: Final = 64
RESERVED: Final = frozenset(
    {"event", "time", "subsystem", "dropped"}
    | {"host", "pid", "priority", "message", "file", "function", "line"}  # Keys of the JSON log.
    | {"up", "boot", "level", "text", "kind"}  # Keys of the flight record and of ``corosyncctl events --json``.
)
"""Keys that the JSON formats define themselves. A field with such a name gets a trailing underscore."""

Fields = Mapping[str, Any]
NO_FIELDS: Final[Fields] = MappingProxyType({})


class Where(NamedTuple):
    """The source location that logged an event."""

    file: str
    function: str
    line: int


class LogEvent(NamedTuple):
    """A rendered event. ``level`` is a syslog priority name; ``name`` is empty for free text."""

    subsystem: str
    level: str
    text: str
    name: str = ""
    fields: Fields = NO_FIELDS
    where: Where | None = None


Emit = Callable[[LogEvent], object]


def serializable(fields: Fields) -> dict[str, Any]:
    """Return the fields within their size limits, as values that both msgpack and strict JSON can represent."""
    return {
        f"{name}_" if name in RESERVED else _string(name)[:MAXIMUM_NAME_LENGTH]: _value(value)
        for name, value in islice(fields.items(), MAXIMUM_FIELDS)
    }


def _value(value: object) -> object:
    if value is None or _is_integer(value):
        return value
    if isinstance(value, float) and isfinite(value):
        return round(value, 6)
    # Named tuples, such as a ring id, are excluded here and logged as their string form.
    if isinstance(value, list | tuple) and not hasattr(value, "_fields") and all(map(_is_integer, value)):
        return list(value[:MAXIMUM_FIELD_LENGTH])
    return _string(value)


def _is_integer(value: object) -> bool:
    return isinstance(value, int) and -(2**63) <= value < 2**64


def _string(value: object) -> str:
    return str(value).encode("utf-8", "backslashreplace").decode()[:MAXIMUM_FIELD_LENGTH]
