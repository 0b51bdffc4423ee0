"""Reads the ring's settings from keys, whether those of a file or of the map."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from corosyncd.config.ring_parameters import DEFAULTS, DEVICE_KEY, EXTENSIONS, FLAG_VALUES
from corosyncd.icmap.values import Value

SETTINGS: Final = (*DEFAULTS, *EXTENSIONS, "token_retransmit", "hold", "consensus")


def totem_settings(keys: Iterable[tuple[str, Value]]) -> dict[str, int]:
    """Return the arguments of ``ring_parameters.derive``. Raises ValueError unless each value is a number, yes or no."""
    settings: dict[str, int] = {}
    for key, value in keys:
        if key == DEVICE_KEY and value.python():
            settings.setdefault("fast_failover", 0)
        if key == "totem.transport" and value.python() == "udp":
            # A stall there usually means that multicast has failed. Joins need it too, so a gather would leave every node alone.
            settings.setdefault("stall_recovery", 0)
        section, _, name = key.partition(".")
        if section != "totem" or name not in SETTINGS:
            continue
        content = value.python()
        if name == "quarantine_hold" and isinstance(content, str) and content.isdecimal():
            content = int(content)
        number = content if isinstance(content, int) else FLAG_VALUES.get(str(content))
        if number is None or number < 0:
            raise ValueError(f"{key} is {content!r}, which is neither a number nor yes or no.")
        settings[name] = number
    return settings
