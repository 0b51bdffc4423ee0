"""Changes of a map: requested ones, and those that were made.

Source: cmap_track_add(3), docs/protocol/client-api.md §2.3.
"""

from __future__ import annotations

from typing import NamedTuple

from coroipc.map_values import Track as Track
from corosyncd.icmap.values import Value

EVENTS = Track.DELETE | Track.MODIFY | Track.ADD
FLAGS = EVENTS | Track.PREFIX


class KeyChange(NamedTuple):
    """``event`` is one of Track's ADD, MODIFY and DELETE; a missing side is ``NO_VALUE``."""

    event: int
    name: str
    new: Value
    old: Value


class KeyOperation(NamedTuple):
    """One requested change of the map: ``kind`` is "set", "delete" or "adjust" (``step`` added, wrapping).

    ``permission`` False is the daemon's own change: read-only rules do not apply to it.
    """

    kind: str
    name: str
    value: Value
    step: int = 0
    permission: bool = True
