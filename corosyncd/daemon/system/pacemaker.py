"""Times a failed daemon's return to the ring, for the Pacemaker that has outlived it.

Pacemaker fences a node that rejoins without its controller. And a node that rejoins after its eviction feeds sbd's watchdog
again, while the others assume its reset and start its resources a second time.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from corosyncd import sbd_processes
from corosyncd.pacemaker_sockets import UNIX_SOCKETS, is_listening
from corosyncd.totem.config import TotemConfig

RESTART_TIME: Final = 2.0
"""Seconds allowed for restarting a crashed daemon and for merging the rings."""
REJOIN_TIME: Final = 4.0
"""Seconds allowed for the rest of a start, the links' delay and the merge."""
SBD_RESET_TIME: Final = 300.0
"""Seconds to wait for sbd's watchdog. This is above any advised timeout, and below the unit's limit for a start."""


def link_delay(totem: TotemConfig, instance: str) -> float:
    """Return the time that can be spared for Pacemaker before the other nodes evict this one.

    Their ring is stalled meanwhile, so a node without Pacemaker asks for none.
    """
    return max(0.0, _eviction(totem) - RESTART_TIME) if is_running(instance) else 0.0


def must_await_sbd(totem: TotemConfig, instance: str, absence: float) -> bool:
    """Return whether, ``absence`` seconds after a failure, the others will rely on this host's watchdog. A disk replaces that."""
    if not totem.fast_failover and absence + REJOIN_TIME < _eviction(totem):
        return False
    sbd = sbd_processes.inquisitor()
    return sbd is not None and not sbd_processes.watched_disks(sbd) and is_running(instance)


def _eviction(totem: TotemConfig) -> float:
    return (totem.heartbeat or totem.token) + totem.consensus


def is_running(instance: str, table: Path = UNIX_SOCKETS) -> bool:
    """Return whether Pacemaker runs beside this daemon. If the socket table is unreadable, assume that it does."""
    try:
        return is_listening(instance, table)
    except OSError:
        return True
