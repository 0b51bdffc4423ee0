"""Converts dataclasses to JSON values and back, checking each value against its annotation.

Unknown fields are ignored and missing ones take their defaults, so different versions can exchange messages.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from enum import Enum
from functools import cache
from types import NoneType, UnionType
from typing import Any, Final, TypeVar, get_args, get_origin, get_type_hints

T = TypeVar("T")

_NAMES: Final[dict[type, str]] = {
    NoneType: "null",
    bool: "a boolean",
    int: "an integer",
    float: "a number",
    str: "a string",
    list: "an array",
    dict: "an object",
}


class Malformed(ValueError):
    """A value does not have the declared type. The message never quotes the value, which may be a key."""


def encode(value: Any) -> Any:
    """Return a value's JSON form. An optional field that is None is omitted."""
    if type(value) in (str, int):
        return value
    if hasattr(value, "as_json"):
        return value.as_json()
    if dataclasses.is_dataclass(value):
        fields = ((field, getattr(value, field.name)) for field in dataclasses.fields(value))
        return {field.name: encode(content) for field, content in fields if content is not None or field.default is not None}
    if isinstance(value, Mapping):
        return {str(key): encode(content) for key, content in value.items()}
    if isinstance(value, list | tuple):
        return [encode(item) for item in value]
    return value.value if isinstance(value, Enum) else value


def decode(kind: type[T], data: object) -> T:
    """Build an instance of a dataclass from its JSON form. Raises Malformed."""
    result: T = _decode(kind, data, "")
    return result


def _decode(kind: Any, data: Any, path: str) -> Any:
    if kind is str and type(data) is str:
        return data
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is UnionType:
        if type(data) in arguments:
            return data
        return _decode(arguments[0], data, path)
    if origin in (list, Sequence):
        return [_decode(arguments[0], item, f"{path}[{index}]") for index, item in enumerate(_checked(list, data, path))]
    if origin in (dict, Mapping):
        items = _checked(dict, data, path).items()
        return {_key(arguments[0], key, path): _decode(arguments[1], item, f"{path}[{key!r}]") for key, item in items}
    if dataclasses.is_dataclass(kind):
        return _instance(kind, _checked(dict, data, path), path)
    if kind in _NAMES:
        return _checked(kind, data, path)
    try:
        return kind(data) if issubclass(kind, Enum) else kind.from_json(data)
    except (KeyError, TypeError, ValueError, AttributeError):
        raise Malformed(f"{path}: not a valid {kind.__name__}") from None


def _instance(kind: Any, data: Mapping[str, Any], path: str) -> Any:
    values = {}
    for field in dataclasses.fields(kind):
        place = f"{path}.{field.name}".removeprefix(".")
        if field.name in data:
            values[field.name] = _decode(_annotations(kind)[field.name], data[field.name], place)
        elif field.default is dataclasses.MISSING and field.default_factory is dataclasses.MISSING:
            raise Malformed(f"{place} is missing")
    return kind(**values)


@cache
def _annotations(kind: type) -> dict[str, Any]:
    return get_type_hints(kind)


def _checked(kind: type, data: Any, path: str) -> Any:
    if type(data) is not kind and (kind, type(data)) != (float, int):
        raise Malformed(f"{path or 'the message'}: expected {_NAMES[kind]}, got {_NAMES[type(data)]}")
    return data


def _key(kind: type, key: str, path: str) -> str | int:
    if kind is int and not key.isdecimal():
        raise Malformed(f"{path}: expected integers as keys")
    return int(key) if kind is int else key
