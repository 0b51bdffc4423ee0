"""How a strict service compares results: JSON by its value, and anything else by its bytes.

The digests of these forms are stored and exchanged, so the forms must never change, and must not depend on the Python version.
"""

from __future__ import annotations

import json
import pickletools
import re
from typing import Any, Final

PICKLE_REFUSED: Final = b"the command was applied, but apply() returned a pickle, whose bytes can differ between healthy replicas"
_DEPTH_LIMIT: Final = 100
"""JSON that is nested more deeply counts by its bytes, since each Python version gives up at another depth."""
_JSON: Final = re.compile(rb'\s*(?:[\[{"]|-?\d+[.eE])')
_PICKLE_PREFIXES: Final = (b"\x80\2", b"\x80\3", b"\x80\4", b"\x80\5")
_NUMBER_SIZES: Final = (4, 8)
"""The sizes of packed numbers, a few of which happen to be valid pickles."""


def _number(text: str) -> float:
    value = float(text)
    return int(value) if value.is_integer() else value


_decode: Final = json.JSONDecoder(parse_float=_number).decode
_encode: Final = json.JSONEncoder(sort_keys=True, check_circular=False).encode


def comparable(result: bytes) -> bytes:
    """Return the same bytes for results that differ only in their encoding."""
    if _JSON.match(result):
        try:
            value = _decode(result.decode())
            if result.count(b"[") + result.count(b"{") <= _DEPTH_LIMIT or _is_shallow(value):
                return _encode(value).encode()
        except (ValueError, RecursionError):
            pass
    elif len(result) in _NUMBER_SIZES and _parses_as_pickle(result):
        return result[2:]  # Without the protocol, whose default changes with Python.
    return result


def is_pickle(result: bytes) -> bool:
    """Return whether a result is certainly a pickle. It is parsed, but never loaded."""
    return len(result) not in _NUMBER_SIZES and _parses_as_pickle(result)


def _parses_as_pickle(result: bytes) -> bool:
    if not (result.startswith(_PICKLE_PREFIXES) and result.endswith(b".")):
        return False
    try:
        *_, (_, _, stop) = pickletools.genops(result)
    except ValueError:
        return False
    return stop == len(result) - 1


def _is_shallow(value: Any) -> bool:
    level = [value]
    for _ in range(_DEPTH_LIMIT + 1):
        containers = [each.values() if type(each) is dict else each for each in level if type(each) in (dict, list)]
        if not containers:
            return True
        level = [item for each in containers for item in each]
    return False
