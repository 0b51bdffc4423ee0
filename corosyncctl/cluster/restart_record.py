"""Where a restart records its progress on a node, and whether it has left work undone there."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path
from typing import Final

FILE: Final = ".corosyncctl.restart"
LOCK_FILE: Final = ".corosyncctl.lock"
"""The cluster lock, which is empty unless a command holds it."""
COMMAND_SECONDS: Final = 3600
"""For how long a lock that was not released, as after a power failure, counts as a running command."""
RESUME_SECONDS: Final = 86400
"""How long a rerun skips the nodes that an interrupted run has already restarted."""
FORMER_MAINTENANCE: Final = "corosyncctl-former-maintenance-mode"
"""A cluster property that exists while maintenance mode is a restart's doing, and holds the value to restore."""


def path_of(config: str) -> Path:
    """Return the record's path, which is beside the configuration."""
    # ``config.source`` knows these names too, but takes too long to import for ``status``.
    return Path(config or os.environ.get("COROSYNC_MAIN_CONFIG_FILE") or "/etc/corosync/corosync.conf").parent / FILE


def is_pending(config: str) -> bool:
    """Return whether a restart has reached this node, and has neither finished nor been given up."""
    path = path_of(config)
    try:
        is_old = time.time() - path.stat().st_mtime > RESUME_SECONDS
    except OSError:
        return False
    try:
        return not (is_old and json.loads(path.read_bytes())["stage"] == "done")
    except (OSError, ValueError, LookupError, TypeError):  # Only root can read it, because it quotes the command of --run.
        return True


def is_command_running(config: str) -> bool:
    """Return whether a command, on any node, has taken the cluster lock on this host since it booted."""
    try:
        lock = path_of(config).with_name(LOCK_FILE).stat()
    except OSError:
        return False
    return lock.st_size > 0 and time.time() - lock.st_mtime < min(COMMAND_SECONDS, time.clock_gettime(time.CLOCK_BOOTTIME))
