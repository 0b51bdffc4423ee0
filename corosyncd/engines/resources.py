"""The keys under ``resources.`` that mon writes and wd reads: each resource's state and poll period.

Sources: cmap_keys(8), docs/protocol/services.md §6.5 and §6.7.
"""

from __future__ import annotations

import re
from typing import Final

from corosyncd.engines.engine import Host, KeyOperation
from corosyncd.icmap.values import Value

PREFIX: Final = "resources."
RUNNING: Final = "running"
STOPPED: Final = "stopped"
FAILED: Final = "failed"
PERIOD_MINIMUM_MS: Final = 500
PERIOD_MAXIMUM_MS: Final = 120_000
NANOSECONDS: Final = 1_000_000_000

_NUMBER = re.compile(r"\s*([+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)", re.ASCII)


def leading_number(value: Value | None) -> float | None:
    """Return a numeric value, or the number at the start of a string ("80 %" gives 80), or None."""
    if value is None:
        return None
    plain = value.python()
    if isinstance(plain, int | float):
        return float(plain)
    match = _NUMBER.match(plain) if isinstance(plain, str) else None
    return float(match[1]) if match else None


def publish(host: Host, *pairs: tuple[str, Value]) -> None:
    """Set keys on the daemon's own behalf."""
    host.change_keys([KeyOperation("set", name, value, permission=False) for name, value in pairs])


def poll_period(host: Host, prefix: str, default: int) -> int:
    """Return a resource's poll period in milliseconds, or ``default`` if it is unset or invalid. Invalid values are logged.

    Upstream accepts only strings for some resources and only u64 for others; here any numeric value is accepted.
    """
    value = host.key(prefix + "poll_period")
    if value is None:
        return default
    number = leading_number(value)
    if number is None or not PERIOD_MINIMUM_MS <= number <= PERIOD_MAXIMUM_MS:
        host.logger.warning(
            "resource_period_invalid",
            resource=prefix.split(".")[2],
            value=value.python(),
            minimum=PERIOD_MINIMUM_MS,
            maximum=PERIOD_MAXIMUM_MS,
        )
        return default
    return int(number)
