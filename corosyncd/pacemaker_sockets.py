"""Detects a running Pacemaker by its sockets, which needs neither its tools, an init system nor privileges."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

UNIX_SOCKETS: Final = Path("/proc/self/net/unix")
_SERVICES: Final = ("pacemakerd", "lrmd")
"""The sockets of the Pacemaker daemons that outlive a crash of the cluster engine."""
_PATH_COLUMN: Final = 7


def is_listening(instance: str, table: Path) -> bool:
    """Return whether a table like UNIX_SOCKETS has a socket of the Pacemaker beside this instance. Raises OSError."""
    services = (*_SERVICES, "crmd", "pengine")
    names = {os.fsencode(f"{service}@{instance}" if instance else service): service for service in services}
    with table.open("rb") as rows:
        found = {names.get(_socket_name(row)) for row in rows}
    # pacemaker-remoted opens all of these but the scheduler's. Pacemaker starts its scheduler before its controller.
    remoted = "crmd" in found and "pengine" not in found
    return not remoted and not found.isdisjoint(_SERVICES)


def _socket_name(row: bytes) -> bytes:
    """Return a socket's name without its directory, or without the NULs of an abstract name, which are shown as ``@``."""
    path = b" ".join(row.split()[_PATH_COLUMN:])
    return path.strip(b"@") if path.startswith(b"@") else os.path.basename(path)
