"""Gives Pacemaker time to reconnect after a crash, because it fences a node that rejoins the ring without its controller."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from corosyncd.totem.config import TotemConfig

RESTART_TIME: Final = 2.0
"""Seconds allowed for restarting a crashed daemon and for merging the rings."""
UNIX_SOCKETS: Final = Path("/proc/self/net/unix")
_SERVICES: Final = ("pacemakerd", "lrmd")
"""The sockets of the Pacemaker daemons that outlive a crash of the cluster engine."""
_PATH_COLUMN: Final = 7


def link_delay(totem: TotemConfig, instance: str) -> float:
    """Return the time that can be spared for Pacemaker before the other nodes evict this one.

    Their ring is stalled meanwhile, so a node without Pacemaker asks for none.
    """
    eviction = (totem.heartbeat or totem.token) + totem.consensus
    return max(0.0, eviction - RESTART_TIME) if is_running(instance) else 0.0


def is_running(instance: str, table: Path = UNIX_SOCKETS) -> bool:
    """Return whether Pacemaker runs beside this daemon. If the socket table is unreadable, assume that it does."""
    names = {os.fsencode(f"{service}@{instance}" if instance else service) for service in _SERVICES}
    try:
        with table.open("rb") as rows:
            return any(_socket_name(row) in names for row in rows)
    except OSError:
        return True


def _socket_name(row: bytes) -> bytes:
    """Return a socket's name without its directory, or without the NULs of an abstract name, which are shown as ``@``."""
    path = b" ".join(row.split()[_PATH_COLUMN:])
    return path.strip(b"@") if path.startswith(b"@") else os.path.basename(path)
