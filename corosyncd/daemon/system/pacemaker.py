"""Gives Pacemaker time to reconnect after a crash, because it fences a node that rejoins the ring without its controller."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from corosyncd.pacemaker_sockets import UNIX_SOCKETS, is_listening
from corosyncd.totem.config import TotemConfig

RESTART_TIME: Final = 2.0
"""Seconds allowed for restarting a crashed daemon and for merging the rings."""


def link_delay(totem: TotemConfig, instance: str) -> float:
    """Return the time that can be spared for Pacemaker before the other nodes evict this one.

    Their ring is stalled meanwhile, so a node without Pacemaker asks for none.
    """
    eviction = (totem.heartbeat or totem.token) + totem.consensus
    return max(0.0, eviction - RESTART_TIME) if is_running(instance) else 0.0


def is_running(instance: str, table: Path = UNIX_SOCKETS) -> bool:
    """Return whether Pacemaker runs beside this daemon. If the socket table is unreadable, assume that it does."""
    try:
        return is_listening(instance, table)
    except OSError:
        return True
