"""Requested and completed changes to the configuration map.

Source: cmap_track_add(3), docs/protocol/client-api.md §2.3.
"""

from __future__ import annotations

from typing import NamedTuple

from coroipc.map_values import Track as Track
from corosyncd.icmap.values import Value

EVENTS = Track.DELETE | Track.MODIFY | Track.ADD
FLAGS = EVENTS | Track.PREFIX


class KeyChange(NamedTuple):
    """A completed change to a key. ``event`` is Track.ADD, MODIFY or DELETE, and an absent old or new value is ``NO_VALUE``."""

    event: int
    name: str
    new: Value
    old: Value


class KeyOperation(NamedTuple):
    """A requested change to a key. ``kind`` is "set", "delete" or "adjust", which adds ``step`` and wraps on overflow.

    ``permission`` is False for the daemon's own changes, which bypass the read-only rules.
    """

    kind: str
    name: str
    value: Value
    step: int = 0
    permission: bool = True
