"""Reads a setting from a file's keys or from the map, falling back to the default that ``schema`` declares."""

from __future__ import annotations

from collections.abc import Callable

from corosyncd.config.schema import setting_of
from corosyncd.icmap.values import Value, integer_of, text_of

Lookup = Callable[[str], Value | None]
"""Returns a key's value or None, like a dictionary's ``get``."""


def _default(key: str) -> int | str | None:
    setting = setting_of(key)
    return setting.default if setting else None


def default_number(key: str) -> int:
    """Return the default of a numeric setting. Raises KeyError if it has none."""
    default = _default(key)
    if not isinstance(default, int):
        raise KeyError(f"{key} has no numeric default")
    return default


def default_text(key: str) -> str:
    """Return the default of a setting that is a word or a path. Raises KeyError if it has none."""
    default = _default(key)
    if not isinstance(default, str):
        raise KeyError(f"{key} has no text default")
    return default


def number_or_default(lookup: Lookup, key: str) -> int:
    """Return a key's integer, or its default if it is absent or of another type."""
    return integer_of(lookup(key), default_number(key))


def text_or_default(lookup: Lookup, key: str) -> str:
    """Return a key's text, or its default if it is absent, empty or of another type."""
    return text_of(lookup(key)) or default_text(key)


def is_enabled(lookup: Lookup, key: str) -> bool:
    """Return whether a yes-or-no setting is on. Clients can store any word in the map, and only "no" turns it off."""
    return text_or_default(lookup, key) != "no"
